extension DashboardPage {
    /// Each refresh builds the whole page from `/cluster.json`, and then applies the differences to the document.
    static let script: String = #"""
        "use strict";

        // Elements

        const place = (id) => document.getElementById(id);
        const present = (children) => children.flat().filter(Boolean);
        const fill = (element, attributes, children) => {
          for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
          element.append(...present(children));
          return element;
        };
        // `attributes` may be just the class.
        const make = (tag, attributes, ...children) =>
          fill(document.createElement(tag), typeof attributes === "string" ? { class: attributes } : attributes, children);
        const shape = (tag, attributes, ...children) =>
          fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

        // Changes only what differs, so that open details, the keyboard focus and selected text survive a refresh.
        // Children with an id are matched by it, and the others by position.
        function patch(parent, ...children) {
          let old = parent.firstChild;
          const drop = () => { const next = old.nextSibling; old.remove(); old = next; };
          for (const child of present(children)) {
            const fresh = typeof child === "string" ? new Text(child) : child;
            if (fresh.id && [...parent.children].some((one) => one.id === fresh.id)) while (old && old.id !== fresh.id) drop();
            if (old?.nodeName !== fresh.nodeName || old.id !== fresh.id) {
              parent.insertBefore(fresh, old);
              continue;
            }
            if (fresh instanceof Text) {
              if (old.data !== fresh.data) old.data = fresh.data;
            } else {
              for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
                const value = fresh.getAttribute(name);
                if (name === "open" || value === old.getAttribute(name)) continue;
                if (value === null) old.removeAttribute(name); else old.setAttribute(name, value);
              }
              patch(old, [...fresh.childNodes]);
            }
            old = old.nextSibling;
          }
          while (old) drop();
        }

        // Formats

        const numbers = new Intl.NumberFormat("en");
        const count = (value) => value === null ? "–" : numbers.format(value);
        const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
        const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
        const sum = (values) => values.reduce((total, value) => total + value, 0);
        const bytes = (value) => {
          const units = ["B", "KiB", "MiB", "GiB", "TiB"];
          let unit = 0;
          while (value >= 1024 && unit < 4) { value /= 1024; unit += 1; }
          return `${unit && value < 100 ? value.toFixed(1) : Math.round(value)} ${units[unit]}`;
        };
        // A unit that both numbers share is written once.
        const usage = (used, limit) => limit ? `${bytes(used)} of ${bytes(limit)}`.replace(/ (\w+)( of \S+ \1)$/, "$2") : bytes(used);
        const latency = (microseconds) =>
          microseconds < 1000 ? `${microseconds} µs`
            : microseconds < 1e6 ? `${(microseconds / 1000).toFixed(microseconds < 1e5 ? 1 : 0)} ms`
            : `${(microseconds / 1e6).toFixed(1)} s`;
        const age = (seconds) =>
          seconds < 120 ? `${seconds} s` : seconds < 7200 ? `${Math.floor(seconds / 60)} min`
            : seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
        // Ages are measured on the node's clock, because the browser's may differ.
        const elapsed = (time, all) => age(Math.max(0, Math.floor((all.health.time - time) / 1000)));
        const moment = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "medium" });
        const day = new Intl.DateTimeFormat([], { dateStyle: "medium" });
        const clock = new Intl.DateTimeFormat([], { timeStyle: "short" });
        const since = (time, all) => (all.health.time - time < 12 * 3600e3 ? clock : day).format(time);
        const withCode = (text) => text.split(/'(kvctl [^']*)'/).map((part, index) => index % 2 ? make("code", "", part) : part);

        // States. A tone is a severity or "healthy". It has one colour and one icon, and always comes with a word.

        const ring = "M8 1.5a6.5 6.5 0 1 0 .01 0z";
        const icons = {
          healthy: `${ring}M5 8.3l2 2l4 -4.3`, notice: `${ring}M8 7.5v3.5M8 5v.01`,
          unknown: `${ring}M6.2 6.3a1.8 1.8 0 1 1 2.8 1.5q-1 .6 -1 1.2M8 11.5v.01`,
          warning: "M8 1.8l6.8 12.2h-13.6zM8 6.5v3M8 11.8v.01",
          critical: "M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8h-5.4l-3.8 -3.8v-5.4zM5.8 5.8l4.4 4.4m0 -4.4l-4.4 4.4",
        };
        const verdicts = { healthy: "healthy", unknown: "unknown", warning: "degraded", critical: "critical" };
        const state = (tone, text, style = "") => make("span", `state ${tone} ${style}`,
          shape("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": true }, shape("path", { d: icons[tone] })), text);
        // The findings are sorted, worst first.
        const worst = (all, matches) => all.health.findings.find((one) => one.severity !== "notice" && matches(one))?.severity;
        const allNodes = (all) => all.health.shards.flatMap((shard) => shard.nodes);
        const nodeLink = (node) => make("a", { href: `//${node.dashboard}/` }, `Node ${node.id}`);

        // Findings

        const detailsShown = 4;

        // One entry for all findings of a kind, because they share their impact and advice.
        function finding(group) {
          const { name, severity, impact, advice } = group[0];
          const id = `finding-${name}`, title = state(severity, capital(severity)), code = make("code", "quiet", name);
          const list = (findings, tail) => make("ul", "", findings.map((one, index) =>
            make("li", "", make("span", "detail", capital(one.detail)), !index && tail && [" ", tail])));
          const help = [make("p", "", impact), make("p", "", make("span", "label", "What to do: "), withCode(advice))];
          const others = group.length - 1;
          if (severity === "notice") {
            return make("details", { id, class: "finding" },
              make("summary", "", title,
                make("p", "", make("span", "detail", capital(group[0].detail), others && ` (and ${others} more)`), " ", code)),
              make("div", "inside", others && list(group.slice(1)), help));
          }
          const rest = group.slice(detailsShown);
          return make("div", { id, class: "finding" }, title, make("div", "", list(group.slice(0, detailsShown), code),
            rest.length && make("details", { id: `more-${name}`, class: "more" },
              make("summary", "quiet", `${rest.length} more`), list(rest)),
            help));
        }

        function findings(all) {
          const names = [...new Set(all.health.groupedFindings.map((one) => one.name))];
          return names.length && make("section", { id: "findings", class: "card", "aria-label": "Findings" },
            names.map((name) => finding(all.health.groupedFindings.filter((one) => one.name === name))));
        }

        // Nodes

        // The node's role or problem in words, and a tone unless all is well.
        function condition(node, shard, all) {
          const failed = shard.state === "unavailable" ? "critical" : "warning";
          if (node.state === "down") return [node.downSince ? `down since ${since(node.downSince, all)}` : "down", failed];
          if (node.state === "refusing") return ["not serving", failed];
          if (node.state !== "serving") return ["unknown", "unknown"];
          return [node.votes ? node.role : "learner", worst(all, (one) => one.nodes.includes(node.id))];
        }

        function chip(node, shard, all) {
          const [text, tone] = condition(node, shard, all);
          const label = text === "follower" ? `${node.id}` : `${node.id} ${text}`;
          return tone ? state(tone, label, "chip") : make("span", "chip", label);
        }

        // The node keeps one sample per second for two minutes. A sample is null where a node was unreachable.
        const samplesKept = 120;

        // The charts of a shard's nodes have the same scale.
        function chart(title, field, format, member, all) {
          const values = member[field], limit = Math.max(1, ...all.nodes.flatMap((node) => node[field]));
          const steps = values.map((value, index) => value === null ? ""
            : `${(values[index - 1] ?? null) === null ? "M" : "L"}${samplesKept - values.length + index} ${100 - value / limit * 100}h0`);
          return make("div", field,
            make("p", "head quiet", make("span", "", `${title}, last 2 min`), make("span", "", `peak: ${format(Math.max(0, ...values))}`)),
            shape("svg", { class: "chart", viewBox: `0 0 ${samplesKept - 1} 100`, preserveAspectRatio: "none", "aria-hidden": true },
              shape("path", { d: steps.join("") })));
        }

        function nodeCard(node, shard, all) {
          // Only the members of this node's shard have Raft details and a history.
          const member = all.nodes.find((one) => one.id === node.id);
          const [text, tone] = condition(node, shard, all);
          const facts = [];
          if (node.downSince) facts.push(["Down for", elapsed(node.downSince, all)]);
          if (node.role !== undefined) {
            facts.push(["Clients", count(node.clients)], ["Commands/s received", count(node.commands)],
              ["Commands/s executed", count(node.executed)], ["Errors/s", count(node.errors)],
              ["Memory", usage(node.memory, node.memoryLimit).replace(/ (?=\w*B)/g, "\u00a0")],
              ["Free disk space", bytes(node.diskFree)], ["Uptime", age(node.uptime)],
              ["p99 latency", node.commands ? latency(node.slow) : "–"]);
          }
          if (member?.lag !== undefined) {
            facts.push(["p50 latency", member.commands ? latency(member.usual) : "–"], ["Apply lag (entries)", count(member.lag)],
              ["Raft log size", bytes(member.log)], ["Data size", bytes(member.data)], ["Process memory (RSS)", bytes(member.resident)]);
          }
          const isLink = node.dashboard && node.state !== "down" && node.id !== all.node;
          return make("article", { id: `node-${node.id}`, class: "node" },
            make("div", "head", make("h3", "", isLink ? nodeLink(node) : `Node ${node.id}`),
              tone ? state(tone, text) : make("span", "", text)),
            make("p", "quiet", present([node.address, member?.release, node.id === all.node && "serves this page"]).join(" · ")),
            node.reason && make("p", "", `${capital(node.reason)}.`),
            make("dl", "facts", facts.flatMap(([name, value]) => [make("dt", "", name), make("dd", "", value)])),
            member && [chart("Commands/s", "commandsHistory", count, member, all),
              chart("p99 latency", "slowHistory", latency, member, all)]);
        }

        // Shards

        const meter = (share) => shape("svg", { class: "meter", "aria-hidden": true },
          shape("rect", { width: `${Math.min(100, share * 100).toFixed(1)}%`, height: "100%" }));
        const slotCount = (ranges) => sum(ranges.map(([first, last]) => last - first + 1));

        // Shows the limit that is closest to being reached: maxmemory, or the memory limit of a node.
        function memory(shard, all) {
          if (shard.keyBytes === null) return make("span", "memory", make("span", "unit quiet", "memory "), "–");
          const limits = [[shard.keyBytes, shard.maxmemory, "maxmemory"],
            ...shard.nodes.map((one) => [one.memory, one.memoryLimit, "RAM"])];
          const [used, limit, name] = limits.filter((one) => one[1]).sort((a, b) => b[0] / b[1] - a[0] / a[1])[0]
            ?? [shard.keyBytes, 0, "of keys"];
          const tone = worst(all, (one) => one.shard === shard.id && ["out-of-memory", "memory-low"].includes(one.name));
          return make("span", `memory ${tone ?? ""}`, tone ? state(tone, usage(used, limit)) : usage(used, limit),
            make("span", "quiet", ` ${name}`), limit && meter(used / limit));
        }

        function shardRow(shard, all, isStale) {
          const shards = all.health.shards, busiest = Math.max(1, ...shards.map((one) => one.commands));
          // A single row stands for the whole cluster, so it must not contradict the verdict.
          const tone = isStale ? "unknown" : shard.state === "unavailable" ? "critical"
            : worst(all, (one) => one.shard === shard.id || shards.length === 1) ?? (shard.state === "available" ? "healthy" : "unknown");
          const facts = [shard.keys !== null && `${plural(shard.keys, "key")} in ${bytes(shard.keyBytes)}`,
            shard.maxmemory && `maxmemory ${bytes(shard.maxmemory)}`, all.shards && plural(slotCount(shard.slots), "slot"),
            shard.id === (all.shard ?? 0) ? `Raft term ${count(all.term)}, commit index ${count(all.committed)}`
              : "open a node's own page for charts and Raft details"];
          // A single shard leaves space for its details.
          return make("details", { id: `shard-${shard.id}`, class: "shard", ...shards.length === 1 && { open: "" } },
            make("summary", "row", make("h3", "", all.shards ? `Shard ${shard.id}` : "Cluster"),
              state(tone, !isStale && shard.state === "unavailable" ? "unavailable" : verdicts[tone]),
              make("span", "chips", shard.nodes.map((node) => chip(node, shard, all))),
              make("span", "load", count(shard.commands), make("span", "unit quiet", " commands/s"),
                shards.length > 1 && shard.commands !== null && meter(shard.commands / busiest)),
              make("span", "", make(shard.errors ? "b" : "span", "", count(shard.errors)), make("span", "unit quiet", " errors/s")),
              memory(shard, all)),
            make("div", "inside", make("p", "quiet", capital(present(facts).join(" · "))),
              make("div", "grid", shard.nodes.map((node) => nodeCard(node, shard, all)))));
        }

        function shards(all, isStale) {
          const titles = [all.shards ? "Shard" : "", "State", "Nodes", "Commands/s", "Errors/s", "Memory"];
          return make("section", { id: "shards", class: "card", "aria-label": "Shards" },
            make("div", { class: "row titles quiet", "aria-hidden": true }, titles.map((title) => make("span", "", title))),
            all.health.shards.map((shard) => shardRow(shard, all, isStale)));
        }

        // Rate and latency. A point is null, or has the rate and, if requests were answered, their mean time in each stage.

        const stages = ["Queue", "Disk", "Replication", "Execution", "Other shards"], pointsKept = 300;

        // One bar per second, with a layer for each of the `values` of a point.
        function plot(title, points, values, format, firstStage) {
          const stacks = points.map((point) => point ? values(point) : []), peak = Math.max(0, ...stacks.map(sum));
          const height = (value) => (value / Math.max(1, peak) * 100).toFixed(2);
          const layer = (level) => shape("path", { class: firstStage === undefined ? "" : `stage-${firstStage + level}`,
            d: stacks.map((stack, index) => stack[level]
              ? `M${pointsKept - stacks.length + index} ${100 - height(sum(stack.slice(0, level)))}h1v-${height(stack[level])}h-1z` : "").join("") });
          return make("div", "",
            make("p", "head", make("span", "", title), make("span", "quiet", `peak: ${format(peak)}`)),
            shape("svg", { class: "plot", viewBox: `0 0 ${pointsKept} 100`, preserveAspectRatio: "none", "aria-hidden": true },
              stages.map((_, level) => layer(level))),
            make("p", "head quiet", make("span", "", "5 min ago"), make("span", "", "now")));
        }

        function requests(all) {
          const points = all.latencyHistory, recent = points.slice(-5).filter((point) => point?.length > 1);
          const mean = (stage) => recent.length ? latency(Math.round(sum(recent.map((point) => point[stage + 1])) / recent.length)) : "–";
          return make("section", { id: "requests", class: "card padded" },
            make("h2", "", all.shards ? `Requests to the nodes of shard ${all.shard}` : "Requests"),
            make("div", "plots", plot("Commands/s", points, (point) => point.slice(0, 1), count),
              plot("Mean latency", points, (point) => point.slice(1), latency, 0)),
            make("ul", "legend", make("li", "quiet", "Last 5 s:"), stages.slice(0, all.shards ? 5 : 4).map((name, stage) =>
              make("li", "", make("span", `swatch stage-${stage}`), `${name} ${mean(stage)}`))));
        }

        // The slot map

        // Both shards report a move, and only the source knows its progress.
        function moves(all) {
          const reports = all.health.shards.filter((shard) => shard.move);
          const hasSource = ({ from, to }) => reports.some(({ id, move }) => id === from && move.from === from && move.to === to);
          return reports.filter(({ id, move }) => id === move.from || !hasSource(move)).map(({ move }) => {
            // A report cuts a long list off, perhaps within a number.
            const parts = move.slots.split(",").slice(0, move.slots.length < 1024 ? undefined : -1);
            const ranges = present(parts).map((part) => part.split("-").map(Number)).map(([first, last]) => [first, last ?? first]);
            return { ...all.moves?.find((own) => own.from === move.from && own.to === move.to),
              ...move, ranges };
          });
        }

        // Each shard has a lane of all 16,384 slots, so the map needs no colour per shard.
        function slots(all) {
          if (!all.shards) return null;
          const running = moves(all);
          const blocks = (style, ranges, top, height) => shape("path", {
            class: style, d: ranges.map(([first, last]) => `M${first} ${top}H${last + 1}v${height}H${first}z`).join("") });
          const lanes = all.health.shards.flatMap((shard) => {
            const leaving = running.filter((move) => move.from === shard.id), arriving = running.filter((move) => move.to === shard.id);
            const note = leaving.length ? `to ${leaving[0].to} · ` : arriving.length ? `from ${arriving[0].from} · ` : "";
            return [make("span", "quiet", `Shard ${shard.id}`),
              shape("svg", { class: "lane", viewBox: "0 0 16384 10", preserveAspectRatio: "none", "aria-hidden": true },
                blocks("owned", shard.slots, 0, 10), leaving.map((move) => blocks("leaving", move.ranges, -2, 14)),
                arriving.map((move) => blocks("arriving", move.ranges, -2, 14))),
              make("span", "quiet", note && make("b", "moving", note), plural(slotCount(shard.slots), "slot"))];
          });
          const describe = (move) => make("p", "moving",
            `Moving ${/\D/.test(move.slots) ? "slots" : "slot"} ${move.slots.replace(/^(.{40}[^,]*),.*/, "$1,…").replaceAll(",", ", ")} from shard ${move.from} to shard ${move.to}: ${move.phase}`
              + (move.phase === "copying" ? `, ${Math.floor(move.permille / 10)} %` : "")
              + (move.keys === undefined ? "." : `, ${plural(move.keys, "key")}, ${bytes(move.bytes)}.`),
            move.failure && [" ", state("warning", `Aborted: ${move.failure}`)]);
          return make("section", { id: "slots", class: "card padded" },
            make("h2", "", "Slot map"), make("div", "lanes", lanes), running.map(describe));
        }

        // Backups and snapshots

        // Draws a snapshot's cut: a timeline per node, a dot at its recording point, an arrow per channel with frames in flight.
        function cut(one) {
          const height = one.nodes.length * 32;
          const level = (id) => one.nodes.findIndex((node) => node.id === id) * 32 + 16;
          const timeline = (node) => {
            const y = level(node.id);
            return [shape("text", { y: y + 4 }, `Node ${node.id}`),
              shape("path", { d: `M90 ${y}H300`, stroke: "var(--line)", "stroke-width": 2 }),
              node.problem
                ? shape("path", { class: "warning", d: `M174 ${y - 6}l12 12m0 -12l-12 12`, stroke: "var(--tone)", "stroke-width": 2 })
                : shape("circle", { cx: 180, cy: y, r: 5, fill: "var(--text)" })];
          };
          const arrow = ({ from, to }) => {
            const rise = level(to) - level(from);
            return shape("path", {
              class: "flight", d: `M0 0H${Math.hypot(140, rise)}m-8 -4l8 4l-8 4`, fill: "none", stroke: "var(--quiet)", "stroke-width": 1.5,
              transform: `translate(135 ${level(from)}) rotate(${Math.atan2(rise, 140) * 180 / Math.PI})` });
          };
          return shape("svg", { viewBox: `0 0 300 ${height}`, role: "img", "aria-label": "Diagram of the snapshot cut across the nodes" },
            shape("path", { d: `M180 0V${height}`, stroke: "var(--quiet)", "stroke-dasharray": "4 3" }),
            one.nodes.flatMap(timeline), one.inFlight.map(arrow));
        }

        function snapshot(one, all) {
          const isOwn = one.initiator === all.node;
          const flights = one.inFlight.map(({ from, to, frames }) => `${count(frames)} from node ${from} to ${to}`);
          return make("figure", { id: `snapshot-${one.id}` }, make("figcaption", "", `${moment.format(one.at)}, ${one.state}`),
            make("p", "quiet", one.id, one.bytes && `, ${bytes(one.bytes)} on this node`),
            one.nodes.length && [cut(one),
              make("p", "quiet", `Frames in flight${isOwn ? "" : " to this node"}: ${flights.join(", ") || "none"}.`)],
            one.nodes.filter((node) => node.problem).map((node) => make("p", "", state("warning", `Node ${node.id}: ${node.problem}.`))),
            !isOwn && make("p", "quiet", `Node ${one.initiator} started this snapshot. Its dashboard shows all channels.`));
        }

        // Shard 0 stores the schedule's reports. Without a finding or a report, nothing is known about backups.
        function lastBackup(all) {
          const { backup, findings } = all.health;
          if (backup) return backup.snapshotAt ? `${elapsed(backup.snapshotAt, all)} ago` : "none yet";
          return findings.some((one) => one.name === "no-backup") ? "no schedule" : "unknown";
        }

        function backups(all) {
          const backup = all.health.backup;
          const lines = backup
            ? [`The schedule takes a snapshot every ${age(backup.every)}. It last reported ${elapsed(backup.reportedAt, all)} ago.`,
            backup.snapshotAt && `The last verified snapshot is ${backup.snapshot}, from ${moment.format(backup.snapshotAt)}.`,
            backup.failure && `The last attempt failed: ${backup.failure}`,
            backup.archivedAt ? `The log archive was last complete ${elapsed(backup.archivedAt, all)} ago.` : "There is no log archive.",
            backup.copiedAt && `The off-site copy is ${elapsed(backup.copiedAt, all)} old.`,
            backup.archiveFailure && `Archiving failed: ${backup.archiveFailure}`]
            : [["Run ", make("code", "", "kvctl snapshot schedule"), " for regular backups, or ",
              make("code", "", "kvctl snapshot take"), " for one."]];
          const summary = [backup ? `Last verified backup: ${lastBackup(all)}` : capital(lastBackup(all)),
            backup?.archivedAt && `log archive: ${elapsed(backup.archivedAt, all)} ago`,
            all.snapshots.length && `${plural(all.snapshots.length, "recent snapshot")} on this node`];
          return make("details", { id: "backups", class: "card" },
            make("summary", "", make("h2", "", "Backups and snapshots"), " ", make("span", "quiet", present(summary).join(" · "))),
            make("div", "inside", make("div", "", lines.filter(Boolean).map((line) => make("p", "", line))),
              make("div", { id: "snapshots", class: "grid" }, all.snapshots.map((one) => snapshot(one, all)))));
        }

        // The page

        function totals(all) {
          const { shards } = all.health, known = shards.filter((shard) => shard.commands !== null);
          // An unavailable shard may have more keys than its nodes report.
          const isPartial = (field) => known.length < shards.length || field === "keys" && shards.some((one) => one.state === "unavailable");
          const total = (field) =>
            !known.length ? "–" : (isPartial(field) ? "≥ " : "") + count(sum(known.map((one) => one[field])));
          return [["Commands/s", total("commands")], ["Errors/s", total("errors")], ["Keys", total("keys")],
            ["Last verified backup", lastBackup(all)]]
            .map(([name, value]) => make("div", "", make("dt", "", name), make("dd", "", value)));
        }

        function headline(tone, title, ...summary) {
          place("overview").className = `card ${tone}`;
          patch(place("verdict"), state(tone, title));
          patch(place("summary"), ...summary);
          document.title = `${title} · Coracle`;
        }

        function sections(all, isStale) {
          document.body.className = isStale ? "stale" : "";
          patch(place("totals"), !isStale && totals(all));
          patch(place("sections"), findings(all), shards(all, isStale), requests(all), slots(all), backups(all));
        }

        function show(all) {
          const { verdict, shards } = all.health, nodes = allNodes(all);
          const part = (items, wanted, noun) =>
            `${items.filter((one) => one.state === wanted).length} of ${plural(items.length, noun)} ${wanted}`;
          sections(all, false);
          headline(Object.keys(verdicts).find((tone) => verdicts[tone] === verdict) ?? "unknown", capital(verdict),
            part(nodes, "serving", "node"), shards.length > 1 && `, ${part(shards, "available", "shard")}`);
          patch(place("source"), `As seen by node ${all.node} · version ${all.release}`);
        }

        // `all` is the last answer, if there was one. One node of each shard comes first among the links.
        function showLoss(all, heardAt) {
          if (!all) return headline("unknown", "No connection", "This node does not respond.");
          const usable = (node) => node.dashboard && node.state === "serving" && node.id !== all.node;
          const others =
            [...new Set(present([...all.health.shards.map((shard) => shard.nodes.find(usable)), ...allNodes(all).filter(usable)]))];
          headline("unknown", "No connection",
            `Node ${all.node} has not responded since ${moment.format(heardAt)}. The data below is stale.`,
            others.length && [" Try another node:", ...others.slice(0, 3).flatMap((node) => [" ", nodeLink(node)])]);
          sections(all, true);
        }

        let last, heardAt;
        function poll() {
          fetch("/cluster.json", { signal: AbortSignal.timeout(4000) }).then((answer) => answer.json()).then((all) => {
            show(all);
            last = all;
            heardAt = Date.now();
          }).catch(() => showLoss(last, heardAt)).finally(() => setTimeout(poll, 1000));
        }
        poll();
        """#
}
