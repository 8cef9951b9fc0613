var clientDrills: [any DrillSuite.Type] { [] }
