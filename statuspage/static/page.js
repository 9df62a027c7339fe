"use strict";

// Charts of the points that the server has: see the type point in history.go.
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const bytes = n => {
	let unit = 0;
	for (; n >= 1000 && unit < 4; unit++) n /= 1024;
	return compact.format(n) + [" B", " KiB", " MiB", " GiB", " TiB"][unit];
};
const powersOfTwo = Array.from({ length: 50 }, (_, i) => 2 ** i);
const charts = [
	{ title: "Writes", series: [[2, "through this member"], [1, "all"]], text: n => compact.format(n) + "/s" },
	{ title: "Reads", series: [[3, "through this member"]], text: n => compact.format(n) + "/s" },
	{ title: "Latency, p99", series: [[5, "log"], [4, "writes"]], text: n => n < 1000 ? compact.format(n) + " ms" : compact.format(n / 1000) + " s" },
	{ title: "Lag in entries", series: [[7, "slowest"], [6, "this member"]], text: n => compact.format(n) },
	{ title: "Disk", series: [[9, "log"], [8, "state"]], text: bytes, incrs: powersOfTwo },
	{ title: "Memory", series: [[10, "process"]], text: bytes, incrs: powersOfTwo },
];
const keptPoints = 900;
const colours = chart => ["two", "one"].slice(-chart.series.length);
const colour = name => getComputedStyle(document.documentElement).getPropertyValue("--" + name);
const clock = t => new Date(t * 1000).toISOString().slice(11, 19);
const lostTitle = document.title.replace(/^.*? - /, "No answer - ");
let points = [];

function element(parent, name, text, className) {
	const e = document.createElement(name);
	e.textContent = text;
	e.className = className || "";
	parent.append(e);
	return e;
}

function draw(chart) {
	const figure = element(document.getElementById("charts"), "figure", "");
	const caption = element(figure, "figcaption", "");
	element(caption, "b", chart.title);
	const values = element(caption, "span", "");
	chart.values = chart.series.map((_, i) => element(values, "span", "", colours(chart)[i]));
	const axis = { stroke: () => colour("muted"), font: "11px system-ui", grid: { stroke: () => colour("line"), width: 1 }, ticks: { show: false } };
	const times = (_, ticks, _axis, _space, step) => ticks.map(t => clock(t).slice(0, step < 60 ? 8 : 5));
	chart.plot = new uPlot({
		width: 300, height: 130,
		legend: { show: false },
		padding: [8, 20, null, 0],
		cursor: { y: false, drag: { x: false, y: false }, sync: { key: "time" } },
		tzDate: t => uPlot.tzDate(new Date(t * 1000), "Etc/UTC"),
		scales: { y: { range: (_, low, high) => [0, high > 0 ? high * 1.1 : 1] } },
		axes: [{ ...axis, size: 24, space: 55, incrs: [5, 10, 30, 60, 120, 300, 600], values: times }, { ...axis, size: 58, space: 28, incrs: chart.incrs, values: (_, ticks) => ticks.map(chart.text) }],
		series: [{}, ...colours(chart).map(name => ({ stroke: () => colour(name), fill: () => colour(name) + "22", width: 1.5, points: { show: false } }))],
		hooks: { setCursor: [label], draw: [mark] },
	}, [[], ...chart.series.map(() => [])], figure);
	new ResizeObserver(() => chart.plot.setSize({ width: figure.clientWidth - 26, height: 130 })).observe(figure);
}

// mark draws a line at each bad event.
function mark({ ctx, bbox, valToPos }) {
	ctx.save();
	ctx.fillStyle = colour("bad");
	for (const time of document.querySelectorAll("#events .bad time")) {
		const x = Math.round(valToPos(Date.parse(time.dateTime) / 1000, "x", true));
		if (x >= bbox.left && x <= bbox.left + bbox.width) ctx.fillRect(x, bbox.top, devicePixelRatio, bbox.height);
	}
	ctx.restore();
}

// label writes the values under the cursor, or the newest ones.
function label() {
	const under = charts[0].plot?.cursor.idx;
	const point = points[under ?? points.length - 1];
	if (!point) return;
	setText(document.getElementById("at"), under == null ? "" : "at " + clock(point[0]));
	for (const { series, values, text } of charts) {
		series.forEach(([column, name], i) => {
			setText(values[i], point[column] == null ? "" : name + " " + text(point[column]));
		});
	}
}

// The next three functions change as little of the document as they can, so that the browser keeps
// the user's selection and focus.

function setText(element, text) {
	if (element.firstChild && text) editText(element.firstChild, text);
	else element.textContent = text;
}

// editText replaces only what lies between the unchanged beginning and end of a text node.
function editText(node, text) {
	const old = node.data, shorter = Math.min(old.length, text.length);
	let head = 0, tail = 0;
	while (head < shorter && old[head] === text[head]) head++;
	while (head + tail < shorter && old.at(-1 - tail) === text.at(-1 - tail)) tail++;
	node.replaceData(head, old.length - head - tail, text.slice(head, text.length - tail));
}

// patch gives now the children of next, which belongs to a document that is thrown away.
function patch(now, next) {
	const wanted = [...next.childNodes];
	let old = now.firstChild;
	wanted.forEach((node, i) => {
		const comesLater = old instanceof Element && !old.isEqualNode(node) && wanted.slice(i).some(n => n.isEqualNode(old));
		if (old?.nodeName !== node.nodeName || comesLater) {
			now.insertBefore(node, old);
			return;
		}
		if (old instanceof Element) {
			for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
			for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
			patch(old, node);
		} else if (old.data !== node.data) {
			editText(old, node.data);
		}
		old = old.nextSibling;
	});
	while (now.childNodes.length > wanted.length) now.lastChild.remove();
}

async function get(url) {
	const answer = await fetch(url, { signal: AbortSignal.timeout(5000) });
	if (!answer.ok) throw new Error(answer.statusText);
	return answer;
}

// update takes the newest text and points from the server.
async function update() {
	const page = new DOMParser().parseFromString(await (await get("./")).text(), "text/html");
	document.title = page.title;
	for (const id of ["note", "health", "members", "events", "limits"]) patch(document.getElementById(id), page.getElementById(id));
	if (document.hidden) return;
	const more = await (await get("points?after=" + (points.at(-1)?.[0] ?? 0))).json();
	if (more.length) {
		points = points.concat(more).slice(-keptPoints);
		for (const { plot, series } of charts) plot.setData([0, ...series.map(s => s[0])].map(column => points.map(p => p[column])));
		label();
	}
}

// run also updates a tab in the background, because its title can still be seen.
let answered = Date.now() / 1000;
async function run() {
	const lost = document.getElementById("lost");
	try {
		await update();
		answered = Date.now() / 1000;
		lost.hidden = true;
	} catch {
		document.title = lostTitle;
		if (lost.hidden) lost.textContent = `This member has not answered since ${clock(answered)} UTC: look at the page of another one. Below is what it knew then.`;
		lost.hidden = false;
	}
	document.body.classList.toggle("lost", !lost.hidden);
	setTimeout(run, 2000);
}

charts.forEach(draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => charts.forEach(c => c.plot.redraw()));
run();
