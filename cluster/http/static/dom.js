// Makes elements, and updates them in place. Strings become text nodes, so text that users wrote is never markup.

const HANDLERS = Symbol("the names of an element's event handlers");

/** An HTML element. Among the attributes, `onclick` and the like are functions, `style` is an object, true sets an empty
 * attribute, and null, undefined and false set none (`aria-*` gets "true" or "false"). `key` and `keep` are for `render`.
 * Children may be nested in arrays; null, undefined, false and "" are left out. */
export function element(tag, attributes = {}, ...children) {
  return filled(document.createElement(tag), attributes, children);
}

/** Like `element`, for SVG. */
export function svg(tag, attributes = {}, ...children) {
  return filled(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

function filled(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null || value === undefined) continue;
    if (name.startsWith("on")) {
      made[name] = value;
      (made[HANDLERS] ??= []).push(name);
    } else if (name === "style") {
      for (const [property, setting] of Object.entries(value)) made.style.setProperty(property, setting);
    } else if (name.startsWith("aria-")) made.setAttribute(name, value);
    else if (value !== false)
      made.setAttribute(["key", "keep"].includes(name) ? `data-${name}` : name, value === true ? "" : value);
  }
  for (const node of nodes(children)) made.append(node);
  return made;
}

function nodes(children) {
  const present = children.flat(Infinity).filter((child) => ![null, undefined, false, ""].includes(child));
  return present.map((child) => (child instanceof Node ? child : document.createTextNode(child)));
}

/** Makes the children of `parent` look like `children`, and changes only what differs. So focus, scroll positions,
 * selections, typed text and unfolded <details> stay. Elements are matched by their `key`, or else by tag and order.
 *
 * A matched element stays and its new twin is thrown away, so a handler must find elements through its event, not
 * through variables. An element with `keep` is never changed once it is shown: use that for a component that has state
 * or draws itself, and give it another `key` to replace it. */
export function render(parent, ...children) {
  const focused = document.activeElement;
  renderChildren(parent, nodes(children));
  if (focused !== document.activeElement && focused?.isConnected) focused.focus({ preventScroll: true }); // it was moved
}

function renderChildren(parent, wanted) {
  const given = new Set(wanted);
  const unused = Map.groupBy([...parent.childNodes].filter((old) => !given.has(old)).reverse(), identity);
  const next = wanted.map((fresh) => {
    const old = fresh.parentNode === parent ? null : unused.get(identity(fresh))?.pop();
    return old ? updated(old, fresh) : fresh;
  });
  for (const old of [...unused.values()].flat()) old.remove();
  let place = parent.firstChild;
  for (const node of next) {
    if (node === place) place = place.nextSibling;
    else parent.insertBefore(node, place);
  }
}

function identity(node) {
  return `${node.nodeName} ${node.dataset?.key ?? ""} ${node.dataset?.keep ?? "-"}`;
}

function updated(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return old;
  }
  if (old.hasAttribute("data-keep")) return old;
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else if (name === "style")
      old.style.cssText = fresh.style.cssText; // the Content-Security-Policy forbids the attribute
    else old.setAttribute(name, value);
    if (name === "selected") old.selected = value !== null; // after a user's choice, the attribute alone changes nothing
  }
  for (const name of [...(old[HANDLERS] ?? []), ...(fresh[HANDLERS] ?? [])]) old[name] = fresh[name];
  old[HANDLERS] = fresh[HANDLERS];
  renderChildren(old, [...fresh.childNodes]);
  return old;
}

export function find(selector) {
  return document.querySelector(selector);
}

/** Sets a text only if it differs, so that screen readers do not repeat it. */
export function say(selector, text) {
  render(find(selector), text);
}

/** A long name that may go on in the next line after each underscore. */
export function breakable(name) {
  return name.split(/(?<=_)/).flatMap((part) => [element("wbr"), part]);
}
