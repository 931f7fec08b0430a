// Keeps the reader's place while a part of the page is replaced.

/** Browsers also let the keyboard focus a box that scrolls. */
const PLACES = "a, button, summary, input, pre, .scroll";

/** Names each place in `element` in a way that finds it again in new content, also if rows were added or reordered. */
function places(element) {
  const [named, counts] = [new Map(), new Map()];
  for (const place of element.querySelectorAll(PLACES)) {
    const row = place.closest("tr")?.cells[0].textContent ?? place.closest("details")?.querySelector("summary").dataset.key;
    const label = place.matches("pre, .scroll") ? "" : place.getAttribute("href") ?? place.textContent;
    const name = place.dataset.key ?? JSON.stringify([row, place.tagName, label]);
    counts.set(name, (counts.get(name) ?? 0) + 1);
    named.set(`${counts.get(name)} ${name}`, place);
  }
  return named;
}

/** Replaces the children of `element`. The keyboard focus, the open details and the scroll positions stay as they were. */
export function replaceKeepingPlace(element, children) {
  const focused = document.activeElement;
  const hadFocus = element.contains(focused);
  const before = [...places(element)].map(([name, place]) =>
    ({ name, isFocused: place === focused, isOpen: place.matches("details[open] > summary"), left: place.scrollLeft, top: place.scrollTop }));
  element.replaceChildren(...children);
  const after = places(element);
  for (const { name, isFocused, isOpen, left, top } of before) {
    const place = after.get(name);
    if (!place) continue;
    if (isOpen) place.parentElement.open = true;
    if (left || top) place.scrollTo(left, top);
    if (isFocused) place.focus({ preventScroll: true });
  }
  // The control is gone or disabled. Enter must not reach another one, and Tab should continue from this part of the page.
  if (hadFocus && !element.contains(document.activeElement)) {
    element.tabIndex = -1;
    element.focus({ preventScroll: true });
  }
}
