// Conveniences of the console: live regions, copy buttons, line numbers, and forms that are sent once.
// Every page works without them.

const status = /** @type {HTMLElement} */ (document.getElementById("status"));
const settings = document.querySelector("header")?.dataset ?? {};

/** Shows a line at the bottom of the page. An empty text removes it. @param {string} text */
function say(text) {
  if (status.textContent !== text) status.textContent = text;
}

/** @param {string} selector @param {ParentNode} [root] @returns {HTMLElement[]} */
function all(selector, root = document) {
  return [.../** @type {NodeListOf<HTMLElement>} */ (root.querySelectorAll(selector))];
}

/** The time of day in the chosen zone. @param {Date} time */
function clock(time) {
  /** @type {Intl.DateTimeFormatOptions} */
  const format = { hour: "2-digit", minute: "2-digit", timeZoneName: "short" };
  try {
    return time.toLocaleTimeString("en-GB", { ...format, timeZone: settings.zone });
  } catch {
    return time.toLocaleTimeString("en-GB", format); // The browser does not know this zone.
  }
}

// Live regions: elements with `data-live` are replaced by their copy in a new answer of the page.
// One with `data-follows` is replaced with them, and does not make a page live.

/** @typedef {{ createHTML(html: string): string }} Policy */
const browser = /** @type {{ trustedTypes?: { createPolicy(name: string, rules: Policy): Policy } }} */ (
  /** @type {unknown} */ (window)
);
/** The only HTML that this script parses is a page of the console itself. @type {Policy} */
const rules = { createHTML: (html) => html };
const policy = browser.trustedTypes?.createPolicy("refresh", rules) ?? rules;

/** Whether replacing the region would disturb the person. @param {HTMLElement} region */
function isInUse(region) {
  const selection = document.getSelection();
  const hasSelection = selection?.isCollapsed === false && selection.containsNode(region, true);
  const hasState = region.querySelector("details[open], input:checked, :active") !== null;
  return hasSelection || hasState || region.contains(document.activeElement);
}

/** Replaces the regions that changed, and returns whether any had to wait. @param {string} html */
function update(html) {
  const page = new DOMParser().parseFromString(policy.createHTML(html), "text/html");
  let waits = false;
  if (document.title !== page.title) document.title = page.title;
  for (const region of all("[data-live], [data-follows]")) {
    const fresh = page.getElementById(region.id);
    if (!fresh || fresh.isEqualNode(region)) continue;
    if (!isInUse(region)) region.replaceWith(fresh);
    else if (fresh.textContent !== region.textContent) waits = true;
  }
  return waits;
}

function keepUpToDate() {
  const button = document.getElementById("updates");
  const isLive = () => document.querySelector("[data-live]") !== null;
  if (!button || !isLive()) return;
  let isPaused = false;
  let lastAnswer = new Date();
  let askedAt = Date.now();

  /** @param {boolean} pause @param {string} text */
  const setPaused = (pause, text) => {
    isPaused = pause;
    button.textContent = pause ? "Resume updates" : "Pause updates";
    say(text);
  };

  const refresh = async () => {
    const answer = await fetch(location.href, { redirect: "manual", signal: AbortSignal.timeout(15_000) });
    const asOf = `This page is from ${clock(lastAnswer)}.`;
    // The gateway's limit is shared with producers, so the page stops asking.
    if (answer.status === 429) return setPaused(true, `The bus is busy, so updates are paused. ${asOf}`);
    if (answer.type === "opaqueredirect") return say(`Your session has ended. ${asOf} Reload it to sign in.`);
    if (answer.status >= 500) throw new Error(`status ${answer.status}`);
    if (!answer.ok) return say(`${asOf} It is no longer available: reload it to see why.`);
    const waits = update(await answer.text());
    lastAnswer = new Date();
    if (!isPaused) say(waits ? "There is newer data. It appears when you leave or close the part in use." : "");
  };

  const tick = async () => {
    // The title of a tab in the background must signal trouble too, so such a page asks once a minute.
    const isWatched = document.querySelector("[data-watch]") !== null && Date.now() - askedAt >= 60_000;
    if (!isPaused && (!document.hidden || isWatched)) {
      askedAt = Date.now();
      await refresh().catch(() => say(`No connection since ${clock(lastAnswer)}. Trying again.`));
    }
    schedule();
  };
  const schedule = () => {
    button.hidden = !isLive();
    if (isLive()) setTimeout(tick, Number(settings.refresh) * 1000);
  };
  button.addEventListener("click", () => {
    setPaused(!isPaused, isPaused ? "" : `Updates are paused since ${clock(lastAnswer)}.`);
  });
  schedule();
}

/** A button copies the text of the element that it names, or the exact bytes behind a link. */
function enableCopying() {
  /** @param {string} url */
  const download = async (url) => {
    const answer = await fetch(url, { redirect: "error" });
    if (!answer.ok) throw new Error(`status ${answer.status}`);
    return answer.text();
  };
  /** @param {HTMLElement | null} source */
  const copy = async (source) => {
    if (!(source instanceof HTMLAnchorElement)) return navigator.clipboard.writeText(source?.textContent ?? "");
    const text = download(source.href);
    // Firefox before version 127 has no ClipboardItem.
    if (typeof ClipboardItem === "undefined") return navigator.clipboard.writeText(await text);
    // WebKit lets a page write only during the click, so the item gets the download as a promise.
    const blob = text.then((it) => new Blob([it], { type: "text/plain" }));
    await Promise.all([blob, navigator.clipboard.write([new ClipboardItem({ "text/plain": blob })])]);
  };
  for (const button of all("[data-copy]")) {
    button.hidden = !navigator.clipboard;
    button.addEventListener("click", () => {
      copy(document.getElementById(button.dataset.copy ?? "")).then(
        () => say("Copied."),
        () => say("Copying failed. Select the text, or download it."),
      );
    });
  }
}

function improveForms() {
  let sentAt = -Infinity;
  document.addEventListener("submit", (event) => {
    if (!(event.target instanceof HTMLFormElement) || event.target.method !== "post") return;
    // A double click must not start two replays.
    if (event.timeStamp - sentAt < 30_000) return event.preventDefault();
    sentAt = event.timeStamp;
    say("Working…");
  });
  window.addEventListener("pageshow", () => {
    sentAt = -Infinity;
    say("");
  });
  document.addEventListener("keydown", (event) => {
    const isShortcut = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (isShortcut && event.target instanceof HTMLTextAreaElement) event.target.form?.requestSubmit();
  });
  for (const form of all("[data-selection]")) {
    const count = () => {
      const selected = all("input:checked", form).length;
      for (const button of all("button", form)) button.toggleAttribute("disabled", selected === 0);
      for (const output of all("output", form)) output.textContent = `${selected} selected`;
    };
    form.addEventListener("change", count);
    window.addEventListener("pageshow", count);
  }
  for (const button of all("[data-back]")) {
    button.hidden = history.length < 2;
    button.addEventListener("click", () => history.back());
  }
}

/** Numbers the lines of an editor, and marks those with a violation until the text changes. */
function numberLines() {
  for (const editor of all(".editor")) {
    const [gutter, area] = /** @type {[HTMLElement, HTMLTextAreaElement]} */ ([...editor.children]);
    const follow = () => (gutter.scrollTop = area.scrollTop);
    /** @param {number[]} marked In ascending order. */
    const number = (marked) => {
      const lines = Array.from(area.value.split("\n"), (_, index) => `${index + 1}\n`);
      gutter.replaceChildren();
      let next = 0;
      for (const line of marked) {
        const mark = Object.assign(document.createElement("mark"), { textContent: lines[line - 1] });
        gutter.append(lines.slice(next, line - 1).join(""), mark);
        next = line;
      }
      gutter.append(lines.slice(next).join(""));
      follow();
    };
    gutter.hidden = false;
    number([...new Set(all("[data-line]").map((line) => Number(line.dataset.line)))]);
    area.addEventListener("input", () => number([]));
    area.addEventListener("scroll", follow);
  }
}

/** A menu of the header closes with Escape, and when the person goes elsewhere. */
function closeMenus() {
  /** @param {Event} event */
  const close = (event) => {
    const isEscape = event instanceof KeyboardEvent && event.key === "Escape";
    for (const menu of all(".menu[open]")) {
      if (isEscape) menu.querySelector("summary")?.focus();
      if (isEscape || !event.composedPath().includes(menu)) menu.removeAttribute("open");
    }
  };
  for (const type of ["click", "focusin", "keydown"]) document.addEventListener(type, close);
}

/** Until a person chooses a time zone, it is that of the browser. */
function proposeZone() {
  if (document.cookie.includes("storybus-zone=")) return;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  document.cookie = `storybus-zone=${zone}; Path=/; Max-Age=31536000; SameSite=Lax`;
}

keepUpToDate();
enableCopying();
improveForms();
numberLines();
closeMenus();
proposeZone();
