// Moves through a diff by keyboard. The place is the line or file header that has the focus, so screen readers follow.

import { HEADER, isOnScreen } from "./diff-file.js";

/** The shortcuts for the files that `filesOf()` returns inside `root`. */
export function navigation(root, filesOf) {
  let last = null; // the element that had the focus before a dialog or a button took it
  let moving = Promise.resolve();
  root.addEventListener("focusin", ({ target }) => (last = target.closest("[data-row]") ?? last));

  /** The place from which to move. If the reader has scrolled away from it, that is the first line on the screen. */
  const here = () => {
    const isValid = last?.isConnected && isOnScreen(last);
    const shown = isValid ? last : topmost(root);
    const file = filesOf()[shown?.closest("[data-file]").dataset.file ?? 0];
    return { file, index: Number(shown?.dataset.row ?? HEADER), isChosen: isValid };
  };

  /** Keys that are pressed while a file loads take effect in order. */
  const inTurn = (act) => () => {
    moving = moving.then(async () => {
      if (!filesOf().length) return;
      const place = here();
      await place.file.open();
      await act(place);
    }).catch(reportError);
  };

  /** Goes to the next place in a direction that `isWanted(file, index)`. */
  const seek = (step, isWanted, block) => inTurn(async ({ file, index }) => {
    for (let position = file.stops.indexOf(index) + step; ; position += step) {
      if (position < 0 || position >= file.stops.length) {
        file = filesOf()[file.position + step];
        if (!file) return;
        await file.open();
        position = step > 0 ? 0 : file.stops.length - 1;
      }
      if (isWanted(file, file.stops[position])) return file.focus(file.stops[position], block);
    }
  });

  // The header of a file without lines counts as a change, so that no file is passed over unseen.
  const isChange = (file, index) =>
    index === HEADER ? file.stops.length === 1 : file.rows.isChanged(index) && !file.rows.isChanged(index - 1);

  const toFile = (step) => inTurn(({ file, index, isChosen }) => {
    const staysInFile = step > 0 ? !isChosen && index === HEADER : index !== HEADER;
    const next = staysInFile ? file : filesOf()[file.position + step];
    next?.open();
    next?.focus(HEADER, "start");
  });

  return {
    moves: [
      ["j", "Next line", seek(1, () => true)],
      ["k", "Previous line", seek(-1, () => true)],
      ["n", "Next change", seek(1, isChange, "center")],
      ["p", "Previous change", seek(-1, isChange, "center")],
      ["J", "Next file", toFile(1)],
      ["K", "Previous file", toFile(-1)],
      ["x", "Show or collapse the file", inTurn(({ file }) => file.toggle())],
    ],
    commenting: [
      ["c", "Comment on the line, or edit your comment", inTurn(({ file, index }) => file.comment(index))],
      ["C", "Comment on the file", inTurn(({ file }) => file.comment(HEADER))],
      ["Ctrl+Enter", "Save the comment; an empty one is deleted"],
    ],
  };
}

/** The first line or header that is on the screen, and not behind a sticky header. */
function topmost(root) {
  const file = topmostFile(root);
  const [header, ...lines] = file?.querySelectorAll("[data-row]") ?? [];
  if (!header || file.getBoundingClientRect().top >= stickyTop(root) - 1) return header;
  const covered = header.getBoundingClientRect().bottom;
  return lines.find((line) => line.getBoundingClientRect().top >= covered) ?? header;
}

/** The element of the first file that has not been scrolled past. */
export function topmostFile(root) {
  const top = stickyTop(root) + 1;
  return [...root.querySelectorAll("[data-file]")].find((file) => file.getBoundingClientRect().bottom > top);
}

function stickyTop(root) {
  const header = root.querySelector(".diff-header");
  return header ? parseFloat(getComputedStyle(header).top) : 0;
}
