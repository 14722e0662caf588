// The rows of one file: which of them are shown, and in which order, unified or side by side. Nothing here draws.

/** A row is {old, new, spans, isUnended}. `old` and `new` are its line numbers, and 0 on the side that lacks it. */
export class Rows {
  #isShown = [];
  #headings = new Map(); // by the index of the row after a hidden part

  constructor(sections) {
    for (const section of sections) {
      section.rows.forEach(() => this.#isShown.push(!section.is_hidden));
      if (section.is_hidden) this.#headings.set(this.#isShown.length, section.heading);
    }
    this.restyle(sections);
  }

  /** Takes the same rows with other styles. */
  restyle(sections) {
    this.all = sections.flatMap(({ rows }) => rows.map(([old, now, spans, isUnended]) => ({ old, new: now, spans, isUnended })));
  }

  /** Shows the rows from `start` up to `end`. */
  reveal(start, end) {
    this.#isShown.fill(true, Math.max(start, 0), end);
  }

  isChanged(index) {
    const row = this.all[index];
    return Boolean(row) && !(row.old && row.new);
  }

  text(index) {
    return this.all[index].spans.map(([text]) => text).join("");
  }

  /** The index of the row with a line number; -1 if there is none. */
  find(line, isOld) {
    return this.all.findIndex((row) => (isOld ? row.old : row.new) === line);
  }

  /** What is drawn, from top to bottom. Each item has the `start` index of its first row, and is either a hidden part
   * {end, heading} or a line {cells}: the index of one row, or side by side of two, with null for an empty side. */
  items(isSplit) {
    const items = [];
    const endOfRun = (start, belongs) => {
      let end = start;
      while (end < this.all.length && belongs(end)) end += 1;
      return end;
    };
    for (let start = 0, end; start < this.all.length; start = end) {
      if (!this.#isShown[start]) {
        end = endOfRun(start, (index) => !this.#isShown[index]);
        items.push({ start, end, heading: this.#headings.get(end) });
      } else if (isSplit && this.isChanged(start)) {
        const middle = endOfRun(start, (index) => !this.all[index].new);
        end = endOfRun(middle, (index) => !this.all[index].old);
        for (let left = start, right = middle; left < middle || right < end; left += 1, right += 1) {
          const cells = [left < middle ? left : null, right < end ? right : null];
          items.push({ start: cells[0] ?? cells[1], cells });
        }
      } else {
        end = start + 1;
        items.push({ start, cells: isSplit ? [start, start] : [start] });
      }
    }
    return items;
  }
}
