var fileDrills: [any DrillSuite.Type] { [StorageDrills.self] }
