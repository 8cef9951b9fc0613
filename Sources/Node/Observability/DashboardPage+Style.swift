extension DashboardPage {
    /// Each colour has one meaning: green is healthy, amber a warning, red critical, and blue marks slots that are moving.
    /// The stages of a request have colours that no state has. Everything else is grey, and so is the whole page while its data is stale.
    static let style: String = #"""
        :root {
          --ground: #f4f6f7; --card: #fff; --text: #1a2126; --quiet: #56626c; --line: #dde3e7; --bar: #7d8a95;
          --healthy: #12703a; --warning: #8a5300; --critical: #b3261e; --moving: #1a5fb4;
          --healthy-ground: #e9f6ee; --warning-ground: #fff4dc; --critical-ground: #fdecea;
        }
        @media (prefers-color-scheme: dark) {
          :root {
            --ground: #11171b; --card: #1a2227; --text: #e4eaee; --quiet: #a3b0ba; --line: #313d45; --bar: #788792;
            --healthy: #6fd394; --warning: #f5c05a; --critical: #ff9a8f; --moving: #7db8f0;
            --healthy-ground: #152b1f; --warning-ground: #322814; --critical-ground: #391d1b;
          }
        }
        .healthy { --tone: var(--healthy); --tint: var(--healthy-ground) }
        .warning { --tone: var(--warning); --tint: var(--warning-ground) }
        .critical { --tone: var(--critical); --tint: var(--critical-ground) }
        .unknown, .notice, .stale :is(.healthy, .warning, .critical) { --tone: var(--quiet); --tint: var(--card) }
        .stale { --moving: var(--quiet) } .stale #sections { --text: var(--quiet); color: var(--text) }
        .stale .card { border-style: dashed }

        * { box-sizing: border-box; margin: 0 }
        body { background: var(--ground); color: var(--text); font: 15px/1.45 system-ui, sans-serif }
        main { max-width: 1240px; margin: 0 auto; padding: 16px 16px 32px; font-variant-numeric: tabular-nums }
        main, #sections { display: grid; grid-template-columns: minmax(0, 1fr); gap: 14px }
        header, footer { display: flex; flex-wrap: wrap; align-items: baseline; justify-content: space-between; gap: 0 16px }
        footer { justify-content: start }
        h1 { font-size: 19px } h2, h3 { font-size: 15px } p, li, dd { overflow-wrap: anywhere } ul { padding: 0; list-style: none }
        a { color: inherit } code { font: .9em ui-monospace, monospace }
        :focus-visible { outline: 2px solid var(--text); outline-offset: -2px; border-radius: 6px }
        a:focus-visible { outline-offset: 2px }
        .quiet, dt { color: var(--quiet); font-size: 13px; font-weight: 400 }
        .card { background: var(--card); border: 1px solid var(--line); border-radius: 10px }
        .padded { padding: 12px 16px }
        .state { display: inline-flex; align-items: baseline; gap: .4em; color: var(--tone); font-weight: 600 }
        .icon { width: 1.05em; height: 1.05em; flex: none; align-self: center; fill: none; stroke: currentColor; stroke-width: 1.6;
          stroke-linecap: round; stroke-linejoin: round }
        summary { cursor: pointer; list-style: none; position: relative; padding: 9px 16px 9px 36px }
        summary::-webkit-details-marker { display: none }
        summary::before { content: ""; position: absolute; left: 16px; top: 17px; width: 7px; height: 7px; rotate: -45deg;
          border: solid var(--quiet); border-width: 0 2px 2px 0 }
        [open] > summary::before { rotate: 45deg; top: 15px }
        summary h2 { display: inline; margin-right: 12px }
        .inside { padding: 2px 16px 14px; display: grid; grid-template-columns: minmax(0, 1fr); gap: 10px }
        .grid { display: grid; gap: 12px; grid-template-columns: repeat(auto-fill, minmax(min(100%, 290px), 1fr)) }

        #overview { display: flex; flex-wrap: wrap; align-items: center; justify-content: space-between; gap: 12px 32px;
          padding: 14px 16px; background: var(--tint); border-color: var(--tone) }
        #verdict { font-size: 26px; line-height: 1.4 } #summary a { margin-left: 8px; white-space: nowrap }
        #totals { display: flex; flex-wrap: wrap; gap: 8px 36px } #totals:empty { display: none }
        #totals dd { font-size: 19px; font-weight: 600 }

        .finding + .finding { border-top: 1px solid var(--line) }
        .finding > summary, div.finding { display: grid; grid-template-columns: 104px minmax(0, 1fr); gap: 2px 12px; align-items: start }
        div.finding { padding: 10px 16px } div.finding li { font-weight: 600 }
        .finding > summary { grid-template-columns: 84px minmax(0, 1fr) } .finding > .inside { padding-left: 132px; gap: 2px }
        .more > summary { padding: 2px 0 2px 18px } .more > summary::before { left: 2px; top: 8px }
        .finding code.quiet { white-space: nowrap } .detail { margin-right: 8px } .label { color: var(--quiet) }

        .row { display: grid; grid-template-columns: 80px 122px minmax(0, 1fr) 96px 64px 244px; gap: 4px 16px; align-items: center }
        .titles { padding: 9px 16px 7px 36px } .shard { border-top: 1px solid var(--line) }
        .shard > summary { padding-block: 6px; min-height: 42px } .shard > summary:hover { background: var(--ground) }
        .shard > summary::before { top: calc(50% - 4px) }
        .shard:last-child:not([open]) > summary { border-radius: 0 0 9px 9px }
        .row > :nth-child(n + 4) { text-align: right }
        .row .unit { position: absolute; clip-path: inset(50%); width: 1px; overflow: hidden; white-space: nowrap }
        .chips { display: flex; flex-wrap: wrap; gap: 4px }
        .chip { font-size: 13px; padding: 1px 8px; border: 1px solid var(--line); border-radius: 6px }
        .chip.state { border-color: var(--tone); background: var(--tint) } .chip.unknown { border-style: dashed }
        .meter { display: block; width: 100%; height: 4px; border-radius: 2px; background: var(--line); fill: var(--bar) }
        .memory:is(.warning, .critical) .meter { fill: var(--tone) } .memory { font-size: 14px }
        .node { border: 1px solid var(--line); border-radius: 8px; padding: 10px 12px }
        .head { display: flex; flex-wrap: wrap; justify-content: space-between; gap: 0 12px }
        .facts { display: grid; grid-template-columns: auto auto; gap: 2px 12px; margin: 8px 0; align-items: baseline }
        .facts dd { text-align: right; font-size: 14px }
        .chart { display: block; width: 100%; height: 40px; margin: 6px 0 8px; overflow: visible; border-bottom: 1px solid var(--line) }
        .chart path { fill: none; stroke: var(--quiet); stroke-width: 1.5; stroke-linecap: round; stroke-linejoin: round }
        .chart path, .lane path { vector-effect: non-scaling-stroke }

        .plots { display: grid; gap: 8px 24px; grid-template-columns: repeat(auto-fit, minmax(min(100%, 320px), 1fr)); margin: 6px 0 }
        .plot { display: block; width: 100%; height: 96px; margin-top: 4px; border-bottom: 1px solid var(--line); shape-rendering: crispEdges }
        .plot path { fill: var(--stage, var(--bar)) }
        .stage-0 { --stage: #b9c2ca } .stage-1 { --stage: #8a5cc2 } .stage-2 { --stage: #3fb0bf } .stage-3 { --stage: #d6609f }
        .stage-4 { --stage: #5d6b78 } .stale #requests { filter: grayscale(1) }
        .legend { display: flex; flex-wrap: wrap; justify-content: end; align-items: baseline; gap: 2px 16px; font-size: 14px }
        .swatch { display: inline-block; width: 10px; height: 10px; margin-right: 6px; border-radius: 2px; background: var(--stage) }

        .lanes { display: grid; grid-template-columns: auto minmax(0, 1fr) auto; gap: 1px 12px; align-items: center; margin-top: 6px }
        .lanes > :nth-child(3n) { text-align: right } .moving { color: var(--moving) } p.moving { margin-top: 6px }
        .lane { width: 100%; height: 10px; background: var(--line); fill: var(--bar); overflow: visible }
        .lane .leaving, .lane .arriving { stroke: var(--moving); stroke-width: 2; fill: var(--moving) }
        .lane .arriving { fill: none; stroke-dasharray: 3 2 }
        figure > svg { display: block; width: 100%; max-width: 360px; margin: 4px 0 } text { fill: var(--quiet); font-size: 13px }

        @media (max-width: 940px) {
          .shard > summary::before { top: 17px }
          .titles { display: none } .titles + .shard { border-top: 0 }
          .row:not(.titles) { grid-template-columns: auto auto minmax(0, 1fr); padding-block: 9px; gap: 5px 12px }
          .row > :nth-child(2) { grid-column: 2 / -1; justify-self: end } .row > .chips, .row > .memory { grid-column: 1 / -1 }
          .row > :nth-child(n + 4) { text-align: left; font-size: 14px } .load .meter { display: none }
          .row .unit { position: static; clip-path: none }
        }
        @media (max-width: 600px) {
          main { padding-inline: 10px } #totals { display: grid; grid-template-columns: 1fr 1fr; gap: 8px 12px; width: 100% }
          summary h2 { display: block }
          div.finding { grid-template-columns: minmax(0, 1fr) } .finding > .inside { padding-left: 36px }
        }
        """#
}
