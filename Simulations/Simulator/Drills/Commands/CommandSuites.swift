var commandDrills: [any DrillSuite.Type] { [] }
