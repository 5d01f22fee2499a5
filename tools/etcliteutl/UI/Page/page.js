// The page of `etcliteutl ui`. Keys and values are untrusted: they enter the document only as text nodes.
// A key or prefix is identified by its percent-encoded bytes, which the server supplies and the page never decodes.
"use strict";

const $ = (id) => document.getElementById(id);
const clock = (time) => (time ? time.slice(0, 19).replace("T", " ") + " UTC" : "");

// The view, as in the URL's fragment: api, at, undo, key or prefix, tab, search and heartbeats. Without `at` it shows the latest state.
// With `undo`, which ends at any other moment, the offered command undoes only the log entry after `at`.
let view = {};
// The parameters with which each part of the page was drawn last.
let drawn = {};
// The views that have keys.
let stores;
// The retained window that the axis shows, and the index of the moment in it.
let timeline = { buckets: [] };
let shownIndex;
// The open rows of the tree and of the accidents, by their IDs.
const expanded = new Set();

function element(tag, className, ...children) {
  const node = document.createElement(tag);
  if (className) node.className = className;
  node.append(...children.filter(Boolean));
  return node;
}

function link(text, action, className = "mono") {
  const button = element("button", "link " + className, text);
  button.onclick = (event) => { event.preventDefault(); action(); };
  return button;
}

function encode(fields) {
  return Object.entries(fields).filter(([, value]) => value != null).map((pair) => pair.join("=")).join("&");
}

async function get(name, fields) {
  // The choice to show Secrets is not in the fragment, so that no link or bookmark reveals them.
  const common = { api: view.api, at: view.at, heartbeats: view.heartbeats, secrets: $("secrets").checked ? "shown" : null };
  const response = await fetch(`api/${name}?${encode({ ...common, ...fields })}`).catch(() => {
    throw new Error("etcliteutl ui does not respond; start it again and open the address that it prints");
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

function showError(error) {
  $("error").textContent = error.message;
  $("error").hidden = false;
}

const selection = () => (view.key != null ? { key: view.key } : { prefix: view.prefix ?? "" });
const subjectOf = (selected) => encode({ api: view.api, heartbeats: view.heartbeats, ...selected });
const target = (item) => (item.isPrefix ? { prefix: item.id, key: null } : { key: item.id, prefix: null });
const isKubernetes = () => view.api === "kubernetes";
const tabs = () => (view.key != null ? ["value", "history", "since"] : ["history", "since", "deleted", ...(isKubernetes() ? [] : ["space"])]);
const defaultTab = () => (isKubernetes() && selection().prefix === "" ? "accidents" : tabs()[0]);
const currentTab = () => (tabs().includes(view.tab) ? view.tab : defaultTab());
const readFragment = () => Object.fromEntries(location.hash.slice(1).split("&").filter(Boolean).map((pair) => pair.split("=")));

function go(changes, method = "pushState") {
  history[method](null, "", "#" + encode({ api: view.api, ...readFragment(), ...("at" in changes && { undo: null }), ...changes }));
  draw();
}

// One pass at a time, so that dragging the slider queues no requests and a late response never replaces a newer one.
let isDrawing = false;
let isStale = false;
async function draw() {
  isStale = true;
  if (isDrawing) return;
  isDrawing = true;
  document.body.ariaBusy = "true";
  while (isStale) {
    isStale = false;
    $("error").hidden = true;
    await drawParts().catch(showError);
  }
  isDrawing = false;
  document.body.ariaBusy = "false";
}

async function drawParts() {
  view = readFragment();
  stores ??= await get("stores", { at: null }).catch(() => ({}));
  view.api ??= Object.keys(stores).find((api) => stores[api]) ?? "v3";
  $("apis").firstElementChild.hidden = !stores.kubernetes && !isKubernetes();
  $("noise").hidden = !isKubernetes();
  $("heartbeats").checked = view.heartbeats === "shown";
  for (const button of $("apis").children) button.ariaPressed = button.value === view.api;
  for (const button of $("tabs").children) {
    const isOffered = button.value === "accidents" ? isKubernetes() : tabs().includes(button.value);
    Object.assign(button, { ariaPressed: button.value === currentTab(), hidden: !isOffered });
  }
  const showsAccidents = currentTab() === "accidents";
  $("advice").hidden = showsAccidents;
  for (const row of $("tree").children) row.ariaSelected = isChosen(row.item);
  const selected = subjectOf(selection());
  const part = async (name, parameters, body, ...nodes) => {
    if (drawn[name] === parameters) return;
    drawn[name] = parameters;
    await body().catch((error) => {
      // The part must not go on showing another moment.
      for (const id of nodes) $(id).replaceChildren();
      drawn[name] = null;
      showError(error);
    });
  };
  await part("timeline", selected, drawTimeline, "bars", "ticks");
  await part("moment", [selected, view.at, view.undo, view.tab].join(), drawMoment, "time", "position", "selection", "purpose", "command");
  await part("panel", showsAccidents ? "accidents" : [selected, view.at, view.tab, $("secrets").checked].join(), drawPanel, "panel");
  await part("tree", [selected, view.at, view.search].join(), drawTree, "tree");
}

// The timeline. The slider's unit is one bar, within which the log entries are spaced evenly.

function indexAt(place) {
  const number = Math.min(Math.floor(place), timeline.buckets.length - 1);
  const { start, end } = timeline.buckets[number] ?? timeline;
  return start + Math.round((place - number) * (end - start));
}

function placeOf(index) {
  const number = timeline.buckets.findIndex(({ start, end }) => start < index && index <= end);
  const bucket = timeline.buckets[number];
  return bucket ? number + (index - bucket.start) / (bucket.end - bucket.start) : 0;
}

async function drawTimeline() {
  timeline = await get("timeline", selection());
  $("source").textContent = timeline.source;
  $("slider").max = timeline.buckets.length;
  const columns = timeline.buckets.map(() => element("div"));
  // Removals have their own scale, or the writes of a busy cluster would hide a mass deletion.
  for (const [kind, field] of [["write", "written"], ["remove", "removed"]]) {
    const counts = timeline.buckets.map((bucket) => bucket[field]);
    const highest = Math.max(0, ...counts);
    $(field).textContent = highest > 1 ? `${field}, peak ${highest}` : field;
    counts.forEach((count, number) => {
      if (count) columns[number].appendChild(element("i", kind)).style.height = `max(2px, ${count / highest * (kind === "write" ? 60 : 100)}%)`;
    });
  }
  $("bars").replaceChildren(...columns);
  const ticks = timeline.ticks.map((time) => clock(time).split(" "));
  $("ticks").replaceChildren(...ticks.map(([day, time], number) => element("span", "", day !== ticks[number - 1]?.[0] && day + " ", time)));
  if (timeline.start === timeline.end) $("ticks").replaceChildren(element("div", "", "No changes are retained around this state."));
  $("windows").hidden = timeline.windows.length < 2;
  $("windows").replaceChildren(...timeline.windows.map(({ end }) =>
    new Option(`up to ${clock(end.time) || "index " + end.index}`, end.index, false, end.index === timeline.end)));
}

async function drawMoment() {
  const moment = await get("moment", { ...selection(), tab: currentTab(), undo: view.undo });
  // The moment lies in another window, or the member has applied more.
  if (moment.index < timeline.start || moment.index > timeline.end) await drawTimeline();
  shownIndex = moment.index;
  // In a pause, many places have the same index, and the slider stays where it was put.
  if (!isStale && (view.at == null || indexAt(+$("slider").value) !== shownIndex)) $("slider").value = placeOf(shownIndex);
  $("time").textContent = clock(moment.time) || "Start";
  $("position").textContent = moment.position + (view.at == null ? " · latest" : "");
  $("slider").ariaValueText = `${$("time").textContent}, ${moment.position}`;
  [...$("bars").children].forEach((column, number) => column.classList.toggle("future", timeline.buckets[number].start >= shownIndex));
  $("selection").textContent = moment.selection;
  for (const id of moment.parents) expanded.add(id);
  const gap = "The history has a gap. The timeline and the keys show only one side of it; choose the side above the timeline.";
  $("notices").textContent = [...moment.notices, ...($("windows").hidden ? [] : [gap])].join("\n");
  $("purpose").textContent = moment.purpose;
  $("command").textContent = moment.command ?? "";
  $("copy").textContent = "Copy";
}

const jump = (name, fields) => get(name, { ...selection(), ...fields }).then(({ index }) => go({ at: index }), showError);

// The tree. Its rows are flat, with aria-level.

async function treeRows(prefix, level, from) {
  const page = await (view.search ? get("search", { text: view.search, from }) : get("children", { prefix, from }));
  const chosen = view.key ?? view.prefix ?? "";
  if (level === 1 && page.items.length === 1) expanded.add(page.items[0].id);
  // Some kinds are stored under another name, such as nodes under "minions".
  if (isKubernetes() && level === 2) page.items.sort((a, b) => a.label.localeCompare(b.label));
  const rows = [];
  for (const item of page.items) {
    const row = treeRow(item, level);
    rows.push(row);
    if (!item.isPrefix || view.search) continue;
    if (chosen.startsWith(item.id) && chosen !== item.id) expanded.add(item.id);
    row.ariaExpanded = expanded.has(item.id);
    if (expanded.has(item.id)) rows.push(...(await treeRows(item.id, level + 1)));
  }
  if (page.next != null) {
    const more = treeRow({ label: view.search ? "search further…" : "more…" }, level);
    more.onclick = () => editTree(more, async () => more.replaceWith(...(await treeRows(prefix, level, page.next))));
    rows.push(more);
  }
  return rows;
}

function treeRow(item, level) {
  const row = element("div", item.id == null ? "dim" : item.status, item.label, item.status && element("span", "tag deleted", item.status));
  Object.assign(row, { item, role: "treeitem", tabIndex: -1, title: item.label, ariaLevel: level });
  row.style.paddingLeft = `${(level - 1) * 14 + 6}px`;
  if (item.id != null) row.onclick = () => { if (row.ariaExpanded === "false" || isChosen(item)) toggle(row); choose(row); };
  return row;
}

const isChosen = (item) => item.id != null && item.id === (item.isPrefix ? selection().prefix : view.key);

// Selecting a row changes nothing else in the tree, so the pages that were loaded stay.
function choose(row) {
  drawn.tree = [subjectOf(target(row.item)), view.at, view.search].join();
  go(target(row.item));
  markTree(row);
}

function markTree(focused) {
  const rows = [...$("tree").children];
  for (const row of rows) Object.assign(row, { ariaSelected: isChosen(row.item), tabIndex: -1 });
  const current = focused ?? rows.find((row) => isChosen(row.item)) ?? rows[0];
  current.tabIndex = 0;
  if (focused) focused.focus();
  return current;
}

async function editTree(row, body) {
  if (row.ariaBusy === "true") return;
  const position = [...$("tree").children].indexOf(row);
  row.ariaBusy = true;
  await body().catch(showError);
  row.ariaBusy = false;
  markTree($("tree").children[position]);
}

function toggle(row) {
  if (!row.ariaExpanded) return;
  editTree(row, async () => {
    const isOpening = row.ariaExpanded === "false";
    expanded[isOpening ? "add" : "delete"](row.item.id);
    while (+row.nextSibling?.ariaLevel > +row.ariaLevel) row.nextSibling.remove();
    if (isOpening) row.after(...(await treeRows(row.item.id, +row.ariaLevel + 1)));
    row.ariaExpanded = isOpening;
  });
}

async function drawTree() {
  if (document.activeElement !== $("search")) $("search").value = new URLSearchParams(`s=${view.search ?? ""}`).get("s");
  if (view.prefix) expanded.add(view.prefix);
  const rows = await treeRows("", 1);
  if (!rows.length) rows.push(treeRow({ label: view.search ? "No key matches." : "No keys at this point in time." }, 1));
  const hadFocus = $("tree").contains(document.activeElement);
  $("tree").replaceChildren(treeRow({ id: "", label: "All keys", isPrefix: true }, 1), ...rows);
  const current = markTree();
  if (hadFocus) current.focus();
  if (current.item.id) current.scrollIntoView({ block: "nearest" });
}

$("tree").onkeydown = (event) => {
  const row = event.target;
  if (!row.item) return;
  let parent = row;
  while (parent && +parent.ariaLevel >= +row.ariaLevel) parent = parent.previousSibling;
  const moves = {
    ArrowDown: row.nextSibling, ArrowUp: row.previousSibling, Home: $("tree").firstChild, End: $("tree").lastChild,
    ArrowLeft: parent, ArrowRight: row.ariaExpanded && row.nextSibling,
  };
  if (event.key === "Enter" || event.key === " ") row.click();
  else if (row.ariaExpanded === { ArrowLeft: "true", ArrowRight: "false" }[event.key]) toggle(row);
  else if (!(event.key in moves)) return;
  else if (moves[event.key]) markTree(moves[event.key]);
  event.preventDefault();
};

// The panel

const note = (text) => element("p", "dim", text);

// Colours the name in a line of YAML, JSON or a diff by field.
function fieldLine(line) {
  const name = line.match(/^[-~ ]{0,80}\S{1,400}:(?= |$)/)?.[0] ?? "";
  return [element("span", "field", name), line.slice(name.length) + "\n"];
}

const origin = (change) => [
  element("span", "dim", `${change.author} · ${clock(change.time)} · ${change.position}`),
  link("Go to before", () => go({ at: change.index - 1, undo: "next" }), ""),
];

function changeRow(change) {
  const lines = change.diff.map((line) =>
    element("div", { "+": "added", "-": "deleted", "@": "dim" }[line[0]], ...(line[0] === "~" ? fieldLine(line) : [line])));
  const row = element("details", change.index > +(view.at ?? Infinity) ? "later" : "",
    element("summary", "row",
      element("span", "tag " + change.kind, change.label),
      element("span", "grow mono",
        view.key == null && link(change.key.label, () => go({ ...target(change.key), tab: "history" })),
        (view.key != null || !lines.length) && element("span", "", change.summary)),
      ...origin(change)),
    view.key == null && lines.length && element("div", "mono", change.summary), element("pre", "", ...lines));
  row.classList.toggle("brief", !lines.length);
  row.open = view.key != null && change.kind === "changed";
  return row;
}

// Controllers follow one edit with many updates of the status. Each run of those becomes one row that can be opened.
function groupedRows(changes) {
  const runs = [];
  for (const change of changes) {
    const fields = change.diff.filter((line) => /^([-+~] \S|…)/.test(line));
    const isStatus = change.kind === "changed" && fields.length > 0 && fields.every((line) => line.startsWith("status.", 2));
    if (!isStatus || !runs.at(-1)?.isStatus) runs.push({ isStatus, rows: [] });
    runs.at(-1).rows.push(changeRow(change));
  }
  return runs.map(({ rows }) =>
    (rows.length > 1 ? element("details", "run", element("summary", "row dim", `${rows.length} status updates`), ...rows) : rows[0]));
}

// The deletions of one log entry become one row that can be opened. An entry may continue on the next page.
function entryRows(page, from) {
  const runs = [];
  for (const change of page.items) {
    const last = runs.at(-1)?.[0];
    if (last?.index === change.index && last.kind === "deleted" && change.kind === "deleted") runs.at(-1).push(change);
    else runs.push([change]);
  }
  return runs.map((run) => {
    const [first] = run;
    if (run.length === 1) return changeRow(first);
    const isCut = page.next?.startsWith(`${first.index}.`) && !page.next.endsWith(".0");
    const count = `${run.length}${from?.startsWith(`${first.index}.`) ? " more" : ""} keys${isCut ? " so far" : ""}`;
    return element("details", "run",
      element("summary", "row", element("span", "tag deleted", first.label),
        element("span", "grow mono", `${count}: ${run.at(-1).key.label} … ${first.key.label}`), ...origin(first)),
      ...run.map(changeRow));
  });
}

// The rows of a page, and a button that replaces itself with those of the next one.
function withMore(rows, page, load) {
  if (page.next == null) return rows;
  const more = element("button", "", "More");
  more.onclick = () => {
    more.disabled = true;
    load(page.next).then((next) => { more.replaceWith(...next); next[0]?.querySelector("summary, button")?.focus(); }, showError);
  };
  return [...rows, more];
}

async function changeRows(name, from) {
  const page = await get(name, { ...selection(), from });
  const rows = isKubernetes() ? groupedRows(page.items) : name === "history" ? entryRows(page, from) : page.items.map(changeRow);
  return withMore(rows, page, (next) => changeRows(name, next));
}

async function changeList(name, heading, none) {
  const rows = await changeRows(name);
  const isFolded = isKubernetes() && !$("heartbeats").checked;
  return [note((rows.length ? heading : none) + (isFolded && view.key == null ? " Heartbeats and events are left out, unless selected." : "")), ...rows];
}

const copy = (text, button) => navigator.clipboard.writeText(text).then(() => { button.textContent = "Copied"; }, showError);

async function objectRows(id, from) {
  const page = await get("accident", { id, from, at: null });
  const rows = page.items.map((item) =>
    element("div", item.isRoot ? "" : "dependent", link(item.label, () => go({ ...target(item), at: item.index, tab: null }))));
  return withMore(rows, page, (next) => objectRows(id, next));
}

function accidentRow(accident) {
  const objects = element("div", "objects");
  const list = element("details", "",
    element("summary", "row",
      element("span", "tag deleted", `${accident.objects} ${accident.objects === 1 ? "object" : "objects"}`),
      accident.isUndone && element("span", "tag added", "restored"),
      element("strong", "grow mono", accident.title),
      element("span", "dim", clock(accident.time)),
      link("Go to before", () => go({ at: accident.id - 1 }), "")));
  list.ontoggle = () => {
    expanded[list.open ? "add" : "delete"](accident.id);
    if (list.open) objectRows(accident.id).then((rows) => objects.replaceChildren(...rows), showError);
  };
  list.open = expanded.has(accident.id);
  const button = element("button", "", "Copy");
  button.onclick = () => copy(accident.command, button);
  return element("section", "accident", list, element("div", "", accident.counts),
    !accident.isUndone && element("div", "row", element("code", "grow", accident.command), button), objects);
}

const accidentRows = (page) => withMore(page.items.map(accidentRow), page, (from) => get("accidents", { from, at: null }).then(accidentRows));

const panels = {
  async accidents() {
    const page = await get("accidents", { at: null });
    if (page.progress != null) {
      // Each pass continues the search, and draws whatever else was asked for meanwhile.
      [drawn.panel, isStale] = [null, true];
      return [note(`Searching the history for deletions: ${page.progress} %`)];
    }
    const heading = "Bursts of deletions, newest first, without routine turnover. Each command shows a preview and asks first.";
    const limits = [note(page.searched), ...page.warnings.map((text) => element("p", "warning", text))];
    return page.items.length ? [note(heading), ...limits, ...accidentRows(page)] : [...limits, note("No accident is recorded.")];
  },
  async value() {
    const value = await get("value", selection());
    const text = element("pre");
    for (const line of value.text?.split("\n") ?? []) text.append(...fieldLine(line));
    return [value.warning && element("p", "warning", value.warning), note(value.facts), text].filter(Boolean);
  },
  history: () => changeList("history",
    view.key != null ? "The changes of this key, newest first. A blue edge marks those after this point in time." : "Changes up to this point in time, newest first.",
    "No change on this part of the timeline."),
  since: () => changeList("since", "Differences between this point in time and the end of the timeline.", "Nothing differs since this point in time."),
  deleted: () => changeList("deleted",
    "Keys that are absent at the end of the timeline. A blue edge marks those deleted after this point in time.", "No deleted key."),
  async space() {
    const { groups, total } = await get("space", selection());
    const cells = (tag, ...contents) => element("tr", "", ...contents.map((content) => element(tag, "", content)));
    const rows = groups.map((group) => {
      const bar = element("i", "write");
      bar.style.width = `${group.bytes / Math.max(...groups.map(({ bytes }) => bytes)) * 100}%`;
      return cells("td", group.id == null ? group.label : link(group.label, () => go(target(group))), `${group.keys}`, group.size, bar);
    });
    return [note(total), element("table", "", cells("th", "Prefix", "Keys", "Size", ""), ...rows)];
  },
};

async function drawPanel() {
  const nodes = await panels[currentTab()]();
  if ($("panel").contains(document.activeElement)) $("panel").focus();
  $("panel").replaceChildren(...nodes);
  const subject = encode({ ...selection(), tab: currentTab() });
  if (drawn.subject !== subject) $("panel").scrollTop = 0;
  drawn.subject = subject;
}

// Controls

for (const button of $("apis").children) {
  button.onclick = () => { expanded.clear(); go({ api: button.value, at: null, key: null, prefix: null }); };
}
for (const button of $("tabs").children) button.onclick = () => go({ tab: button.value });
$("tabs").firstElementChild.onclick = () => go({ tab: null, key: null, prefix: null });
$("heartbeats").onchange = () => go({ heartbeats: $("heartbeats").checked ? "shown" : null });
$("secrets").onchange = draw;
$("slider").oninput = () => go({ at: indexAt(+$("slider").value) }, "replaceState");
// One pixel may stand for many log entries, so the arrow keys move by one entry.
$("slider").onkeydown = (event) => {
  const step = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 }[event.key];
  if (!step || event.altKey || event.metaKey) return;
  event.preventDefault();
  const at = +(readFragment().at ?? shownIndex) + step;
  if (at >= timeline.start && at <= timeline.end) go({ at }, "replaceState");
};
$("windows").onchange = () => go({ at: $("windows").value });
$("search").oninput = () => go({ search: encodeURIComponent($("search").value) || null }, "replaceState");
$("search").onkeydown = (event) => { if (event.key === "ArrowDown") { event.preventDefault(); markTree($("tree").children[1]); } };
$("jump").onsubmit = (event) => { event.preventDefault(); jump("resolve", { when: encodeURIComponent($("when").value), at: null }); };
$("earlier").onclick = () => jump("seek", { step: "earlier" });
$("later").onclick = () => jump("seek", { step: "later" });
$("now").onclick = () => get("reopen").then(() => { drawn = {}; stores = null; go({ at: null }); }, showError);
$("copy").onclick = () => copy($("command").textContent, $("copy"));
document.onkeydown = (event) => {
  if (event.target.matches("input:not([type=range], [type=checkbox])") || event.metaKey || (event.ctrlKey && !event.altKey)) return;
  if (event.key === "/") $("search").focus();
  else if (event.key === "[") $("earlier").click();
  else if (event.key === "]") $("later").click();
  else return;
  event.preventDefault();
};
window.onhashchange = draw;
draw();
