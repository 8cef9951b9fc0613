import Base
import Database
import RESP

/// KV.PIPELINE [DEFAULT | STRICT | PER-SLOT]
struct PipelineCommand: LocalCommandFamily {
    let call: LocalCall

    func run() {
        if arguments.count == 1 { return describe() }
        let order: PipelineOrder? = PipelineOrder.allCases.first { arguments[1].equalsIgnoringCase($0.name) }
        guard order != nil || arguments[1].equalsIgnoringCase("default"), arguments.count == 2 else {
            return replyError("ERR syntax error: use DEFAULT, STRICT or PER-SLOT")
        }
        connection.runs.order = order
        connection.writer.ok()
    }

    private func describe() {
        let (order, writer): (PipelineOrder?, ReplyWriter) = (connection.runs.order, connection.writer)
        writer.map(2)
        writer.bulk("order")
        writer.bulk(ByteView((order ?? machine.sharding.parameters.pipelineOrder).name))
        writer.bulk("source")
        writer.bulk(text: order == nil ? "cluster" : "connection")
    }
}
