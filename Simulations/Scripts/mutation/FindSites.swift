// Prints the mutation sites of the Swift files given as arguments, one per line, as tab-separated fields:
//
//     file, operator, shape, declaration, the declaration's range, the site's range, the ranges of its parts
//
// A range is two UTF-8 offsets. `sites.py` compiles this program against the toolchain's SwiftSyntax and writes the mutations.

import Glibc
import SwiftOperators
import SwiftParser
import SwiftSyntax

/// Functions that check or observe the product. Neither their calls nor their bodies have sites.
let assertions: Set<String> = [
    "check", "unreachable", "markCoverage", "checkSafety", "checkInvariants", "checkValid", "checkAccounting",
    "checkFieldExpiries",
]
let capacityLabels: Set<String> = ["capacity", "minimumCapacity", "keeping", "keepingCapacity"]
let orderings: Set<String> = ["<", "<=", ">", ">="]
let equalities: Set<String> = ["==", "!=", "===", "!=="]
let nonCommutative: Set<String> = ["-", "&-", "/", "%", "<<", ">>", "&<<", "&>>"]
let additive: Set<String> = ["+", "-", "&+", "&-", "+=", "-=", "&+=", "&-="]

extension SyntaxProtocol {
    var offsets: String { "\(positionAfterSkippingLeadingTrivia.utf8Offset)\t\(endPositionBeforeTrailingTrivia.utf8Offset)" }
    var ancestors: [Syntax] { parent.map { [$0] + $0.ancestors } ?? [] }

    /// The node without a `try` or a statement wrapper around it.
    var unwrapped: Syntax {
        self.as(TryExprSyntax.self)?.expression.unwrapped ?? self.as(ExpressionStmtSyntax.self)?.expression.unwrapped
            ?? Syntax(self)
    }

    func `as`<Node: SyntaxProtocol>(_ type: Node.Type) -> Node? { Node(self) }

    /// Whether the node is a function, an accessor, a closure or a `defer`, which an exit can't leave.
    var isBody: Bool {
        [.functionDecl, .initializerDecl, .deinitializerDecl, .accessorDecl, .accessorBlock, .closureExpr, .deferStmt]
            .contains(kind)
    }
}

/// The last name of `name` or `base.name`.
func lastName(_ expression: ExprSyntax) -> String {
    (expression.as(DeclReferenceExprSyntax.self) ?? expression.as(MemberAccessExprSyntax.self)?.declName)?.baseName.text ?? ""
}

/// Whether the statement does nothing but call assertions, such as `if isLate { markCoverage("late") }`.
func isAssertion(_ statement: some SyntaxProtocol) -> Bool {
    let node: Syntax = statement.unwrapped
    if let call = node.as(FunctionCallExprSyntax.self) { return assertions.contains(lastName(call.calledExpression)) }
    if let block = node.as(CodeBlockSyntax.self) {
        return !block.statements.isEmpty && block.statements.allSatisfy { isAssertion($0.item) }
    }
    if let branch = node.as(IfExprSyntax.self) { return isAssertion(branch.body) && branch.elseBody.map(isAssertion) ?? true }
    return (node.as(ForStmtSyntax.self)?.body ?? node.as(GuardStmtSyntax.self)?.body).map(isAssertion) ?? false
}

/// Whether the statement may be the value of a function, a closure, or an `if` or `switch` expression.
func mayBeValue(_ item: CodeBlockItemSyntax, closuresReturn: Bool) -> Bool {
    guard item.parent?.as(CodeBlockItemListSyntax.self)?.count == 1 else { return false }
    for node in item.ancestors {
        if let function = node.as(FunctionDeclSyntax.self) { return function.signature.returnClause != nil }
        if let accessor = node.as(AccessorDeclSyntax.self) { return accessor.accessorSpecifier.text == "get" }
        if let outer = node.as(CodeBlockItemSyntax.self) { return mayBeValue(outer, closuresReturn: closuresReturn) }
        switch node.kind {
        case .closureExpr: return closuresReturn
        case .accessorBlock, .initializerClause, .returnStmt, .infixOperatorExpr: return true
        case .ifExpr: if node.as(IfExprSyntax.self)?.elseBody == nil { return false }
        case .codeBlockItemList, .codeBlock, .switchCase, .switchCaseList, .switchExpr, .expressionStmt: continue
        default: return false
        }
    }
    return false
}

/// Whether other code would run if this exit were missing.
func isEarly(_ exit: CodeBlockItemSyntax) -> Bool {
    let block: CodeBlockItemListSyntax? = exit.parent?.as(CodeBlockItemListSyntax.self)
    if exit.item.is(BreakStmtSyntax.self), block?.parent?.kind == .switchCase, exit.item.trimmedDescription == "break" {
        return false
    }
    for node in exit.ancestors {
        if node.isBody || node.kind == .guardStmt { return false }
        if [.forStmt, .whileStmt, .repeatStmt].contains(node.kind) { return true }
        if node.kind == .codeBlockItem, node.parent?.as(CodeBlockItemListSyntax.self)?.last?.id != node.id { return true }
    }
    return false
}

final class SiteFinder: SyntaxVisitor {
    private let path: String
    /// Variables that are declared without a value. The compiler requires their first assignment.
    private var uninitialized: Set<String> = []
    private var negated: Set<SyntaxIdentifier> = []

    init(path: String) {
        self.path = path
        super.init(viewMode: .sourceAccurate)
    }

    private func add(_ mutation: String, _ shape: String, _ node: some SyntaxProtocol, _ parts: [any SyntaxProtocol] = []) {
        let ancestors: [Syntax] = node.ancestors
        let member: Syntax = ancestors.first { $0.kind == .memberBlockItem } ?? ancestors[ancestors.count - 3]
        let names: [String] = ancestors.reversed().compactMap { ancestor in
            if ancestor.kind == .initializerDecl { return "init" }
            if ancestor.kind == .variableDecl, ancestor.parent?.id == member.id {
                return ancestor.as(VariableDeclSyntax.self)?.bindings.first?.pattern.firstToken(viewMode: .sourceAccurate)?.text
            }
            return ancestor.as(FunctionDeclSyntax.self)?.name.text
        }
        let fields: [String] = [path, mutation, shape, names.joined(separator: "."), member.offsets, node.offsets]
        print((fields + parts.map { $0.offsets }).joined(separator: "\t"))
    }

    private func negate(_ condition: some SyntaxProtocol) {
        let node: Syntax = condition.unwrapped
        if node.kind != .booleanLiteralExpr, negated.insert(node.id).inserted { add("negate", "condition", node) }
    }

    // MARK: Code without sites

    override func visit(_ node: StringLiteralExprSyntax) -> SyntaxVisitorContinueKind { .skipChildren }
    override func visit(_ node: AttributeSyntax) -> SyntaxVisitorContinueKind { .skipChildren }
    override func visit(_ node: EnumCaseDeclSyntax) -> SyntaxVisitorContinueKind { .skipChildren }

    override func visit(_ node: FunctionDeclSyntax) -> SyntaxVisitorContinueKind {
        assertions.contains(node.name.text) ? .skipChildren : .visitChildren
    }

    override func visit(_ node: LabeledExprSyntax) -> SyntaxVisitorContinueKind {
        capacityLabels.contains(node.label?.text ?? "") ? .skipChildren : .visitChildren
    }

    override func visit(_ node: PatternBindingSyntax) -> SyntaxVisitorContinueKind {
        let name: String = node.pattern.trimmedDescription
        let isConstant: Bool = node.parent?.parent?.as(VariableDeclSyntax.self)?.bindingSpecifier.text == "let"
        if node.initializer == nil, isConstant || node.typeAnnotation?.type.kind != .optionalType { uninitialized.insert(name) }
        return name == "leak" ? .skipChildren : .visitChildren
    }

    // MARK: Statements

    override func visit(_ node: CodeBlockItemSyntax) -> SyntaxVisitorContinueKind {
        if isAssertion(node.item) { return .skipChildren }
        let statement: Syntax = node.item.unwrapped
        if let call = statement.as(FunctionCallExprSyntax.self) {
            let name: String = lastName(call.calledExpression)
            if name == "reserveCapacity" { return .skipChildren }
            if name != "init", !mayBeValue(node, closuresReturn: true) { add("drop", "statement", node.item) }
        } else if let infix = statement.as(InfixOperatorExprSyntax.self) {
            let symbol: String = infix.operator.trimmedDescription
            let isInInitializer: Bool = node.ancestors.first(where: \.isBody)?.kind == .initializerDecl
            let isRequired: Bool = symbol == "=" && isInInitializer && uninitialized.contains(lastName(infix.leftOperand))
            let assigns: Bool = symbol.last == "=" && !orderings.contains(symbol) && !equalities.contains(symbol)
            if assigns, !isRequired, !mayBeValue(node, closuresReturn: false) { add("drop", "statement", node.item) }
        } else if [.returnStmt, .throwStmt, .breakStmt, .continueStmt].contains(statement.kind) {
            if isEarly(node) { add("drop", "statement", node.item) }
        } else if let exit = statement.as(GuardStmtSyntax.self) {
            let bindsNothing: Bool = exit.conditions.allSatisfy { $0.condition.is(ExprSyntax.self) }
            if bindsNothing { add("drop", "guard", exit, [exit.body.leftBrace]) }
        }
        return .visitChildren
    }

    // MARK: Expressions

    override func visit(_ node: ConditionElementSyntax) -> SyntaxVisitorContinueKind {
        if case .expression(let condition) = node.condition { negate(condition) }
        return .visitChildren
    }

    override func visitPost(_ node: WhereClauseSyntax) { negate(node.condition) }
    override func visitPost(_ node: RepeatStmtSyntax) { negate(node.condition) }
    override func visitPost(_ node: TernaryExprSyntax) { negate(node.condition) }
    override func visitPost(_ node: PrefixOperatorExprSyntax) { if node.operator.text == "!" { negate(node) } }

    override func visitPost(_ node: InfixOperatorExprSyntax) {
        let symbol: String = node.operator.trimmedDescription
        let parts: [any SyntaxProtocol] = [node.leftOperand, node.operator, node.rightOperand]
        let joins: Bool = parts.contains { $0.kind == .stringLiteralExpr || $0.kind == .arrayExpr }
        if orderings.contains(symbol) || equalities.contains(symbol) { negate(node) }
        if orderings.contains(symbol) { add("shift", "infix", node, parts) }
        if symbol == "&&" || symbol == "||" { add("logic", "infix", node, parts) }
        if nonCommutative.contains(symbol) { add("swap", "operands", node, parts) }
        if additive.contains(symbol), !joins { add("swap", "infix", node, parts) }
    }

    override func visit(_ node: FunctionCallExprSyntax) -> SyntaxVisitorContinueKind {
        let name: String = lastName(node.calledExpression)
        if name == "min" || name == "max" { add("swap", "call", node, [node.calledExpression]) }
        return assertions.contains(name) ? .skipChildren : .visitChildren
    }

    override func visitPost(_ node: IntegerLiteralExprSyntax) { add("constant", "integer", node) }

    override func visitPost(_ node: BooleanLiteralExprSyntax) {
        // A switch is no longer exhaustive if one of its patterns is computed.
        if !node.ancestors.contains(where: { $0.kind == .expressionPattern }) { add("constant", "boolean", node) }
    }
}

for path in CommandLine.arguments.dropFirst() {
    let file: Int32 = open(path, O_RDONLY)
    if file < 0 { fatalError("can't read \(path)") }
    defer { close(file) }
    var bytes: [UInt8] = []
    var chunk: [UInt8] = [UInt8](repeating: 0, count: 1 << 16)
    while case let count = read(file, &chunk, chunk.count), count > 0 { bytes += chunk[..<count] }
    let tree: SourceFileSyntax = Parser.parse(source: String(decoding: bytes, as: UTF8.self))
    SiteFinder(path: path).walk(OperatorTable.standardOperators.foldAll(tree) { _ in })
}
