// The section of single operations: lanes that follow the zoom, a table of the same, and the search.
(() => {
  // Chunks unpacked for one view, rows of the table, hits of a search, messages of an operation.
  const [CHUNKS, ROWS, HITS, MESSAGES] = [32, 25, 1000, 200];
  const svg = $("c-operations");
  const plot = svg.querySelector("clipPath rect");
  const [left, width] = [plot.x.baseVal.value, plot.width.baseVal.value];
  const height = +$("fig-operations").dataset.height;
  const top = plot.y.baseVal.value + plot.height.baseVal.value - height;
  const shape = (name, attributes, text = "") => {
    const element = document.createElementNS(svg.namespaceURI, name);
    for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
    element.textContent = text;
    return element;
  };
  const html = (name, text, more = {}) => Object.assign(document.createElement(name), { textContent: text }, more);
  const layer = svg.appendChild(shape("g", {}));
  const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
  const sum = (chunks) => chunks.reduce((all, chunk) => all + chunk.ops, 0);
  const x = (time) => {
    const [from, until] = timeline.view();
    return left + Math.min(Math.max((time - from) / (until - from || 1), 0), 1) * width;
  };
  const report = (id) => (error) => { $(id).textContent = error.message; };
  let [shown, lanes, chosen, query] = [[], [], null, null];

  // The picture.
  const stretches = (chunks) => chunks.map(({ invoked: [from, until] }) =>
    `M${x(from)} ${top}h${Math.max(x(until) - x(from), 0.6)}v${height}H${x(from)}z`).join("");
  const MARKS = { ok: ["ok", ""], failed: ["fail", "m-3 -3l6 6m-6 0l6 -6"], other: ["info", "m0 -4l4 7h-8z"] };
  const drawLanes = () => {
    lanes = [...new Set(shown.map((op) => op.who))].sort(new Intl.Collator("en", { numeric: true }).compare);
    const step = height / lanes.length;
    const thick = Math.min(Math.max(step * 0.55, 1), 14);
    const middle = new Map(lanes.map((who, at) => [who, +(top + (at + 0.5) * step).toFixed(1)]));
    // Sets: operations on one pixel are drawn once.
    const paths = Object.fromEntries(["f-ok bar", "f-info bar", "f-fail bar", "l-info", "l-fail", "f-alarm", "l-text"].map((name) => [name, new Set()]));
    for (const op of shown) {
      const [from, y] = [Math.round(x(op.from)), middle.get(op.who)];
      const long = Math.max(Math.round(x(op.until)) - from - 1, 1);
      const [ink, mark] = MARKS[op.outcome] ?? MARKS.other;
      paths[`f-${ink} bar`].add(`M${from} ${y - thick / 2}h${long}v${thick}h${-long}z`);
      if (mark) paths[`l-${ink}`].add(`M${from + long} ${y}${mark}`);
      if (operations.named.has(op.index)) paths["f-alarm"].add(`M${from} ${y - 5}l5 5l-5 5l-5 -5z`);
      if (op.index === chosen?.index) paths["l-text"].add(`M${from - 2} ${y - thick / 2 - 2}h${long + 4}v${thick + 4}h${-long - 4}z`);
    }
    for (const [name, parts] of Object.entries(paths)) {
      const [ink, bar] = name.split(" ");
      layer.append(shape("path", { class: ink, "fill-opacity": bar ? 0.7 : 1, "stroke-width": 1.5, d: [...parts].join("") }));
    }
    for (const who of lanes.filter((_, at) => at % Math.ceil(13 / step) === 0)) {
      layer.append(shape("text", { class: "f-text", x: left - 7, y: middle.get(who) + 3.5, "font-size": 10.5, "text-anchor": "end" }, who));
    }
  };

  // Tables.
  const did = (op) => op.parts.slice(0, 3).map(({ verb, key, first, end }) => {
    const [from, until] = [op.columns.offset[first], op.columns.offset[end - 1]];
    if (first === end) return `${verb} ${key}`;
    const offsets = from === "" || until === "" ? "" : from === until ? `, offset ${from}` : `, offsets ${from}–${until}`;
    return `${verb} ${key}: ${count(end - first, "message")}${offsets}`;
  }).join("; ") + (op.parts.length > 3 ? `; and ${op.parts.length - 3} more` : "");
  const messages = (op, asked) => {
    const found = [];
    for (const { verb, key, first, end } of op.parts) {
      if (asked?.key && key !== asked.key && !key.endsWith(`-${asked.key.replace(/^(partition|p)\s*(?=\d+$)/i, "")}`)) continue;
      for (let at = first; at < end; at += 1) {
        const cell = asked && op.columns[asked.by][at];
        if (asked && cell !== asked.number && cell !== asked.text) continue;
        const offset = op.columns.offset[at];
        found.push(`${verb} ${key}: message ${op.columns.value[at]}${offset === "" ? "" : ` at offset ${offset}`}`);
      }
    }
    return found;
  };
  const times = (op) => [`${(op.from / 1e9).toFixed(6)} s`, `${((op.until - op.from) / 1e6).toFixed(3)} ms`];
  const list = (id, ops, tell, first = 0) => {
    const table = html("table", "");
    table.createTHead().insertRow().append(...["Index", "Who", "Operation", "Ended", "Invoked", "Took", "Did"].map((name) => html("th", name, { scope: "col" })));
    const body = table.createTBody();
    for (const op of ops.slice(first, first + ROWS)) {
      const row = body.insertRow();
      row.insertCell().append(html("button", op.index, { onclick: () => reach(op), className: "num" }));
      const outcome = op.outcome + (operations.named.has(op.index) ? " ◆" : "");
      row.append(...[op.who, op.what, outcome, ...times(op)].map((text) => html("td", text, { className: "num" })), html("td", `${tell(op)} ${op.error}`));
    }
    const turn = (word, to) => html("button", word, { name: word, disabled: to < 0 || to >= ops.length,
      onclick: () => { list(id, ops, tell, to); $(id).querySelector(`[name=${word}]`).focus(); } });
    const pages = html("p", "");
    if (ops.length > ROWS) pages.append(turn("Earlier", first - ROWS), ` ${first + 1} to ${Math.min(first + ROWS, ops.length)} `, turn("Later", first + ROWS));
    $(id).replaceChildren(...(ops.length ? [table, pages] : []));
  };
  const choose = (op) => {
    chosen = op;
    const all = messages(op);
    const sought = query && query.by !== "index" ? messages(op, query).slice(0, 3) : [];
    const more = html("button", `Show all ${count(all.length, "message")}`, { hidden: all.length <= MESSAGES });
    const text = html("pre", all.slice(0, MESSAGES).join("\n"), { tabIndex: 0, hidden: !all.length });
    more.onclick = () => { text.textContent = all.join("\n"); more.hidden = true; text.focus(); };
    $("chosen").replaceChildren(html("h3", `Operation ${op.index}: ${op.what} by ${op.who}, ${op.outcome}`),
      html("p", `Invoked at ${times(op).join(", took ")}. ${op.error} ${sought.join("; ")}`), text, more);
    $("chosen").hidden = false;
  };
  const reach = (op) => {
    timeline.leave();
    choose(op);
    if (!isAsked(op)) $("client").value = "";
    const margin = Math.max(op.until - op.from, 1e6) * 2;
    near = true;
    timeline.show(op.from - margin, op.until + margin);
    $("fig-operations").scrollIntoView();
    $("chosen").focus({ preventScroll: true });
  };

  // Operations of some chunks, each once, in order of time; nothing where somebody asked anew.
  const gather = async (chunks, wanted, goesOn, most = Infinity) => {
    const found = new Map();
    for (const [at, chunk] of chunks.entries()) {
      const ops = await operations.read(chunk);
      if (!goesOn(at)) return null;
      for (const op of ops) if (found.size < most && wanted(op)) found.set(op.index, op);
      if (found.size >= most) break;
    }
    return [...found.values()].sort((a, b) => a.from - b.from);
  };

  // What is in view. Nothing is unpacked before the section is near, so that the page opens at once.
  let [near, views] = [false, 0];
  // The page calls one process a producer, a consumer or a client, by what it does at the time.
  // A request has its sender's own name, which a history lacks.
  const senders = JSON.parse($("client").dataset.senders);
  const numberOf = (who) => who.match(/(?:^| )(\d+)$/)?.[1] ?? who;
  const isAsked = (op) => {
    const who = $("client").value.trim();
    if (senders[who]?.length) return senders[who].some((one) => numberOf(one) === numberOf(op.who));
    if (Object.hasOwn(senders, who)) return who.startsWith("consumer") ? op.what === "poll" : true;
    return !who || numberOf(who) === numberOf(op.who);
  };
  const update = async () => {
    const turn = ++views;
    const [from, until] = timeline.view();
    const touches = (chunk) => chunk.invoked[0] <= until && chunk.until >= from;
    const touched = operations.chunks.filter(touches);
    const inside = touched.filter((chunk) => chunk.invoked[1] >= from);
    const held = touched.filter(operations.has);
    const crowded = inside.length > CHUNKS;
    const chunks = crowded ? [] : [...held.slice(-CHUNKS), ...operations.extra().filter(touches)];
    const ops = await gather(chunks, (op) => op.from <= until && op.until >= from && isAsked(op), () => turn === views);
    if (!ops) return;
    shown = ops;
    const lacking = inside.filter((chunk) => !operations.has(chunk));
    layer.replaceChildren(shape("path", { class: "f-axis", "fill-opacity": 0.25, d: stretches(lacking) }));
    let words = crowded ? `About ${count(sum(inside), "operation")} in view: zoom in, or click, to see them individually.` : `${count(ops.length, "operation")} in view.`;
    if (crowded) {
      layer.append(shape("path", { class: "f-ok", "fill-opacity": 0.35, d: stretches(inside.filter(operations.has)) }),
        shape("text", { class: "f-text halo", x: left + width / 2, y: top + height / 2, "font-size": 14, "text-anchor": "middle" }, words));
    }
    drawLanes();
    if (senders[$("client").value.trim()]?.length === 0) words += " The history does not tell which of them are that sender's.";
    if (lacking.length) words += " Grey ranges are not in this page: open operations.bin to see them.";
    else if (!crowded && Math.min(held.length, CHUNKS) < touched.length) words += " Some that began earlier are not shown.";
    $("in-view").textContent = words;
    list("listed", ops, did);
  };
  const refresh = () => { if (near) update().catch(report("in-view")); };
  new IntersectionObserver((seen) => { near = seen.at(-1).isIntersecting; refresh(); }, { rootMargin: "300px" }).observe($("explorer"));
  document.addEventListener("zoomed", refresh);
  $("client").oninput = refresh;
  for (const button of document.querySelectorAll("[data-move]")) button.onclick = () => timeline.move(button.dataset.move);
  const nearest = (all, distance) => all.reduce((best, one) => best && distance(best) <= distance(one) ? best : one, null);
  svg.addEventListener("picked", ({ detail: point }) => {
    const away = (from, until) => Math.max(x(from) - point.x, point.x - x(until), 0);
    if (!shown.length) {
      const chunk = nearest(operations.chunks.filter(operations.has), (one) => away(...one.invoked));
      if (chunk) timeline.show(...chunk.invoked);
      return;
    }
    const who = lanes[Math.floor((point.y - top) / height * lanes.length)];
    const op = nearest(shown.filter((one) => one.who === who), (one) => away(one.from, one.until));
    if (op) { choose(op); refresh(); }
  });

  // The search.
  const search = async () => {
    const [by, text] = [$("find-by").value, $("find").value.trim()];
    const asked = query = text ? { by, text, number: Number(text), key: $("find-key").value.trim().replace(/^partition\s+(?=\D)/i, "") } : null;
    $("hits").replaceChildren();
    $("found").textContent = asked ? "Searching…" : "";
    if (!asked) return null;
    const may = (chunk) => (by === "value" && chunk.texts) || (chunk[by]?.[0] <= asked.number && asked.number <= chunk[by][1]);
    const possible = operations.chunks.filter(may);
    const chunks = [...operations.extra().filter(may), ...possible.filter(operations.has)];
    const goesOn = (at) => {
      if (query === asked && at % 50 === 49) $("found").textContent = `Searching… ${Math.floor(at / chunks.length * 100)} %`;
      return query === asked;
    };
    const hits = await gather(chunks, (op) => by === "index" ? String(op.index) === text : messages(op, asked).length > 0, goesOn, HITS);
    if (!hits) return null;
    const unsearched = by === "index" && hits.length ? 0 : sum(possible.filter((chunk) => !operations.has(chunk)));
    $("found").textContent = `Found ${hits.length === HITS ? "the first " : ""}${count(hits.length, "operation")}.`
      + (unsearched ? ` ${count(unsearched, "operation")} that may contain it are not in this page: open operations.bin to search them.` : "");
    list("hits", hits, by === "index" ? did : (op) => messages(op, asked).slice(0, 3).join("; "));
    return hits;
  };
  const find = () => search().catch(report("found"));
  $("find-go").onclick = find;
  for (const id of ["find", "find-key"]) $(id).onkeydown = (event) => { if (event.key === "Enter") find(); };
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target.matches("input, select")) return;
    event.preventDefault();
    $("find").focus();
  });
  $("whole")?.addEventListener("change", ({ target: { files: [file] } }) => file && operations.open(file).then(() => {
    $("opened").textContent = `All ${count(sum(operations.chunks), "operation")} are available now.`;
    refresh();
    find();
  }, report("opened")));

  // Operations that are named elsewhere on the page lead here, once they are unfolded.
  document.addEventListener("toggle", ({ target }) => {
    for (const named of target.querySelectorAll("data")) {
      named.replaceWith(html("button", named.value, { title: "Show it on the timeline", onclick: async () => {
        [$("find-by").value, $("find").value] = ["index", named.value];
        const hits = await find();
        if (hits?.length) reach(hits[0]); else $("explorer").scrollIntoView();
      } }));
    }
  }, true);
})();
