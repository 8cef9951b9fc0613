import ArgumentParsing
import Client
import Transfer

extension TransferRequest {
    init(_ values: Values) {
        self.init(
            path: values[Tool.rdbFile], database: values[ifGiven: Tool.database], replaces: values[Tool.replace],
            isJSON: values[Tool.json]
        ) { () throws(Failure) in try Servers.connect(values) }
    }
}
