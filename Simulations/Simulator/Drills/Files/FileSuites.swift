var fileDrills: [any DrillSuite.Type] { [StorageDrills.self, RebuildDrills.self] }
