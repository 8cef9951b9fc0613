extension RareBranch {
    /// The branches of moves, changes of the placement rules and KV.ONCE.
    static let ofMoves: [RareBranch] = []
}
