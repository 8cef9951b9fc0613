var shardDrills: [any DrillSuite.Type] { [ForwardingDrills.self] }
