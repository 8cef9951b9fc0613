var clusterDrills: [any DrillSuite.Type] { [ConsensusDrills.self] }
