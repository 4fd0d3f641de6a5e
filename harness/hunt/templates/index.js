// The filter over all runs: each word must begin a word of the run, so that "valid" is not "invalid".
(() => {
  // More matches than this stay folded: laying them out would hold the typing up.
  const UNFOLDED = 300;
  const words = (text) => text.toLowerCase().split(/[\s,]+/).filter(Boolean);
  let lists = null;
  const read = () => [...document.querySelectorAll("#runs .list")].map((list) => {
    const about = list.querySelector(".about").textContent;
    const rows = [...list.querySelectorAll("tbody tr")];
    return { list, open: list.open, rows: rows.map((row) => [row, words(`${about} ${row.cells[0].textContent} ${row.cells[1].textContent}`)]) };
  });
  $("filter")?.addEventListener("input", ({ target }) => {
    lists ??= read();
    const asked = words(target.value);
    let found = 0;
    for (const { list, open, rows } of lists) {
      const before = found;
      for (const [row, has] of rows) {
        row.hidden = !asked.every((word) => has.some((one) => one.startsWith(word)));
        if (!row.hidden) found += 1;
      }
      list.hidden = asked.length > 0 && found === before;
      list.open = asked.length ? found <= UNFOLDED : open;
    }
    $("filtered").textContent = asked.length ? `${found} ${found === 1 ? "run" : "runs"}` : "";
  });
})();
