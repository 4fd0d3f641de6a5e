// Single operations, unpacked on demand from the page or from the file beside it. The format is
// that of src/report/operations/chunk.rs; times become nanoseconds here.
const operations = (() => {
  const packed = JSON.parse($("packed").textContent);
  const CACHED = 48;
  const cache = new Map();
  let file = null;
  let size = packed.mark.length;
  for (const chunk of packed.chunks) { chunk.at = size; size += chunk.length; }
  for (const chunk of [...packed.chunks, ...packed.extra]) {
    chunk.invoked = chunk.invoked.map((time) => time * 1e3);
    chunk.until *= 1e3;
  }

  const summed = (column) => {
    const last = [];
    return (at, lane) => {
      if (typeof column[at] === "number") column[at] = last[lane] = (last[lane] ?? 0) + column[at];
      return column[at];
    };
  };
  const rows = (columns) => {
    const [index, invoked, offset, value] = ["index", "invoked", "offset", "value"].map((name) => summed(columns[name]));
    const word = (name, at) => columns.words[columns[name][at]];
    let [part, message] = [0, 0];
    return columns.parts.map((count, at) => {
      const parts = [];
      for (; parts.length < count; part += 1) {
        const [first, end] = [message, message + columns.messages[part]];
        for (; message < end; message += 1) { offset(message, columns.key[part]); value(message, columns.key[part]); }
        parts.push({ verb: word("verb", part), key: word("key", part), first, end });
      }
      const from = invoked(at, 0) * 1e3;
      return { index: index(at, 0), from, until: from + columns.took[at] * 1e3, parts, columns,
        who: word("who", at), what: word("what", at), outcome: word("outcome", at), error: word("error", at) };
    });
  };
  const unpack = async (chunk) => {
    const bytes = chunk.held ? new Blob([Uint8Array.from(atob(chunk.held), (c) => c.charCodeAt(0))])
      : file.slice(chunk.at, chunk.at + chunk.length);
    return rows(await new Response(bytes.stream().pipeThrough(new DecompressionStream("deflate"))).json());
  };
  const has = (chunk) => Boolean(chunk.held || file);

  return {
    chunks: packed.chunks,
    named: new Set(packed.named),
    has,
    // What violations name is packed once more, for stretches that the page lacks.
    extra: () => file ? [] : packed.extra.filter(has),
    read(chunk) {
      const ops = cache.get(chunk) ?? unpack(chunk);
      cache.delete(chunk);
      cache.set(chunk, ops);
      if (cache.size > CACHED) cache.delete(cache.keys().next().value);
      return ops;
    },
    async open(given) {
      if (given.size !== size || await given.slice(0, packed.mark.length).text() !== packed.mark) {
        throw new Error(`${given.name} does not belong to this page: choose the operations.bin of the same folder.`);
      }
      file = given;
    },
  };
})();
