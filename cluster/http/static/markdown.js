// Draws the tree that the server makes of Markdown. It allows the same elements and addresses as the server does, so
// that a fault on one side alone does not let a text run a script or fetch anything.

import { element } from "./dom.js";

const PLAIN_TAGS = new Set("p blockquote ul hr thead tbody tr code em strong s br".split(" "));
const ADDRESS = /^(https?:\/\/|mailto:)/i;

/** The element for a list of nodes. Its headings are of `level`, whatever their size, to fit the outline of the page. */
export function markdown(tree, level = 3) {
  return element(
    "div",
    { class: "markdown" },
    tree.map((each) => drawn(each, level)),
  );
}

/** A link to another site, or only its text if the address is not allowed. */
export function outsideLink(href, ...children) {
  return ADDRESS.test(href)
    ? element("a", { href, title: href, target: "_blank", rel: "noopener noreferrer" }, children)
    : children;
}

function drawn(node, level) {
  if (typeof node === "string") return node;
  const { tag } = node;
  const children = (node.children ?? []).map((each) => drawn(each, level));
  if (/^h[1-6]$/.test(tag)) return children.length > 0 && element(`h${level}`, { class: `markdown-${tag}` }, children);
  switch (tag) {
    case "a":
      return outsideLink(node.href, children.length > 0 ? children : node.href);
    case "pre":
      return element("pre", { tabindex: 0 }, element("code", {}, node.lines.map(codeLine)));
    case "ol":
      return element("ol", { start: node.start }, children);
    case "li":
      return element(
        "li",
        { class: node.checked !== undefined && "markdown-task" },
        node.checked !== undefined && box(node.checked),
        children,
      );
    case "table":
      return element("div", { class: "markdown-table", tabindex: 0 }, element("table", {}, children));
    case "th":
    case "td":
      return element(children.length > 0 ? tag : "td", { style: node.align && { "text-align": node.align } }, children);
    default:
      return PLAIN_TAGS.has(tag) ? element(tag, {}, children) : children;
  }
}

function codeLine(tokens, index) {
  return [
    index > 0 && "\n",
    tokens.map(([style, text]) => (style ? element("span", { class: `syntax-${style}` }, text) : text)),
  ];
}

function box(checked) {
  return element("input", { type: "checkbox", disabled: true, checked, "aria-label": checked ? "Done" : "Not done" });
}
