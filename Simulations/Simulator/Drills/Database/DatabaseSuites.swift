var databaseDrills: [any DrillSuite.Type] { [] }
