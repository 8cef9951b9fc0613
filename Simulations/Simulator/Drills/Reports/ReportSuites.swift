var reportDrills: [any DrillSuite.Type] { [] }
