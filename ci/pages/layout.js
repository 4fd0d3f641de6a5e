// Returns what is wrong with the layout of the page, once all of it is unfolded.
() => {
  for (const details of document.querySelectorAll("details")) details.open = true;
  const problems = [];
  const root = document.documentElement;
  if (root.scrollWidth > root.clientWidth) problems.push(`the page is ${root.scrollWidth} pixels wide`);
  for (const link of document.querySelectorAll("nav a")) {
    if (link.getBoundingClientRect().right > root.clientWidth) problems.push(`the menu cuts off "${link.textContent}"`);
  }

  for (const svg of document.querySelectorAll("svg[role=img]")) {
    const frame = svg.viewBox.baseVal;
    const labels = [...svg.querySelectorAll("text")].filter((text) => text.textContent).map((text) => {
      const { x, width } = text.getBBox();
      // A text's box has room for accents, so measure from its baseline to the top of its capitals.
      const bottom = Number(text.getAttribute("y"));
      return { words: text.textContent, left: x, right: x + width, top: bottom - 0.75 * text.getAttribute("font-size"), bottom };
    });
    labels.forEach((label, at) => {
      const isOutside = label.left < -1 || label.right > frame.width + 1 || label.top < -1 || label.bottom > frame.height;
      if (isOutside || label.words.includes("…")) problems.push(`${svg.id}: "${label.words}" is clipped`);
      const other = labels.slice(0, at).find((one) =>
        one.left < label.right - 1 && label.left < one.right - 1 && one.top < label.bottom && label.top < one.bottom);
      if (other) problems.push(`${svg.id}: "${label.words}" overprints "${other.words}"`);
    });
  }

  for (const element of document.querySelectorAll("th, td:not(.mono), .tile .n, .tile dt, .news li")) {
    const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
      for (const word of walker.currentNode.data.matchAll(/\d{4}-\d\d-\d\d|[A-Za-z]{2,20}/g)) {
        const range = new Range();
        range.setStart(walker.currentNode, word.index);
        range.setEnd(walker.currentNode, word.index + word[0].length);
        const lines = new Set([...range.getClientRects()].map((box) => box.top));
        if (lines.size > 1) problems.push(`"${word[0]}" breaks in the middle`);
      }
    }
  }
  return [...new Set(problems)];
}
