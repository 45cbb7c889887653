// Changes a part of the page into its new rendering. Nodes that stay keep focus, scroll position and typed text.
'use strict';

// The children by what identifies each: a row is known by its links, so a focused link never turns into another one.
function keyed(parent) {
  const seen = new Map();
  return new Map([...parent.childNodes].map((node) => {
    const links = node.nodeName === 'TR' ? [...node.querySelectorAll('a')] : [node];
    const targets = links.map((link) => link.getAttribute?.('href'));
    const kind = [node.nodeName, node.id, node.classList?.[0], ...targets].join(' ');
    seen.set(kind, (seen.get(kind) ?? 0) + 1);
    return [`${kind} ${seen.get(kind)}`, node];
  }));
}

function morphChildren(old, fresh) {
  const had = keyed(old);
  const wanted = keyed(fresh);
  for (const [key, node] of had) if (!wanted.has(key)) node.remove();
  let next = old.firstChild;
  for (const [key, node] of wanted) {
    const kept = had.get(key);
    if (kept) morph(kept, node);
    if (kept === next) next = next.nextSibling;
    else old.insertBefore(kept ?? node, next);
  }
}

function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  // Whether details are open is the reader's choice.
  for (const name of old.getAttributeNames()) if (name !== 'open' && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  morphChildren(old, fresh);
}

function parsed(html) {
  const template = document.createElement('template');
  template.innerHTML = html;
  return template.content;
}
