// Return the text of the page that is hard to read: over other text, cut off, or broken within a word.
for (const details of document.querySelectorAll("details")) details.open = true;
const SLACK_PX = 1;
const faults = new Set(), pieces = [];
const rectsOf = (node, start, end) => {
  const range = new Range();
  range.setStart(node, start);
  range.setEnd(node, end);
  return [...range.getClientRects()].filter(rect => rect.width > 0);
};

const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
for (let node; (node = walker.nextNode()); ) {
  const text = node.data.trim(), parent = node.parentElement;
  if (!text || !parent.checkVisibility() || parent.closest(".skip, .brand, option, svg")) continue;
  for (const word of node.data.matchAll(/\S+/g)) {
    const rects = rectsOf(node, word.index, word.index + word[0].length);
    // An id or a long name may break anywhere. A word of prose or an amount may not.
    const isBroken = rects.some(rect => rect.top > rects[0].top + rects[0].height / 2);
    if (isBroken && /^(\p{L}{1,15}|[−+]?[\d,.]+)$/u.test(word[0])) faults.add(`broken: ${word[0]}`);
  }
  for (const { left, right, top, bottom, height } of rectsOf(node, 0, node.length)) {
    for (let box = parent; box; box = box.parentElement) {
      const style = getComputedStyle(box), edge = box.getBoundingClientRect();
      if (style.overflowX == "visible" && style.borderRightStyle == "none" && box != document.body) continue;
      const isOutside = Math.max(edge.left - left, right - edge.right, edge.top - top, bottom - edge.bottom) > SLACK_PX;
      if (isOutside) faults.add(`cut off: ${text}`);
    }
    // The box of a line is higher than its letters.
    pieces.push({ text, left, right, top: top + height / 6, bottom: bottom - height / 6 });
  }
}
pieces.forEach((one, index) => {
  for (const other of pieces.slice(index + 1)) {
    const width = Math.min(one.right, other.right) - Math.max(one.left, other.left);
    const height = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
    if (width > SLACK_PX && height > SLACK_PX) faults.add(`overlap: ${one.text} | ${other.text}`);
  }
});
if (document.documentElement.scrollWidth > screen.width) faults.add("the page is wider than the screen");
return [...faults];
