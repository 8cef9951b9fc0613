var moveDrills: [any DrillSuite.Type] { [] }
