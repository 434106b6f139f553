// Polls the node every few seconds and patches the DOM. If the node is unreachable, shows another
// member's view and the time of the last response. Without this script the page reloads instead.
"use strict";
(() => {
  const main = document.getElementById("main");
  const banner = document.getElementById("away");
  const pageTimeout = 7000; // ms; pages are slower while a peer is unreachable
  const probeTimeout = 900; // ms for a live node to serve a static file
  const home = main.dataset;
  const pass = home.pass;
  const members = (home.members || "").trim().split(/\s+/).filter(Boolean).map((m) => {
    const at = m.indexOf("=");
    return { name: m.slice(0, at), origin: m.slice(at + 1) };
  });
  const homeName = document.querySelector(".seen")?.dataset.node || "This node";
  let lastResponseAt = new Date(); // when this page's own node last answered
  let shownAt = Date.now(); // when any node last answered
  let probing = false;
  let shownNode = homeName; // the node whose view is displayed

  // sync patches old to match next. Unchanged nodes stay, which preserves focus, open details and
  // running transitions.
  function sync(old, next) {
    if (old.nodeType !== next.nodeType || old.nodeName !== next.nodeName) { old.replaceWith(next); return; }
    if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.data !== next.data) old.data = next.data;
      return;
    }
    for (const { name } of [...old.attributes]) if (!next.hasAttribute(name) && name !== "open" && name !== "style") old.removeAttribute(name);
    for (const { name, value } of [...next.attributes]) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    if (old.hasAttribute("data-keep") || old.isEqualNode(next)) return;
    const current = [...old.childNodes], incoming = [...next.childNodes];
    incoming.forEach((child, i) => (i < current.length ? sync(current[i], child) : old.append(child)));
    current.slice(incoming.length).forEach((child) => child.remove());
  }

  // localizeTimes formats timestamps in the browser's time zone.
  function localizeTimes(root) {
    const today = new Date().toDateString();
    for (const t of root.querySelectorAll("time[datetime]")) {
      const at = new Date(t.getAttribute("datetime"));
      const clock = at.toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", second: "2-digit", hour12: false });
      const day = at.toDateString() === today ? "" : at.toLocaleDateString([], { day: "numeric", month: "short" }) + " ";
      t.textContent = day + clock;
      t.title = at.toISOString();
    }
  }

  // moveRing slides the primary's marker to its position.
  function moveRing(root) {
    for (const r of root.querySelectorAll(".ring")) {
      const [x, y] = r.getAttribute("transform").match(/-?[\d.]+/g);
      r.style.transform = `translate(${x}px, ${y}px)`;
    }
  }

  function show(text) {
    const next = new DOMParser().parseFromString(text, "text/html");
    localizeTimes(next);
    const icon = next.querySelector("link[rel=icon]"), current = document.querySelector("link[rel=icon]");
    if (icon && current.getAttribute("href") !== icon.getAttribute("href") && new URL(icon.getAttribute("href"), location).origin === location.origin) current.replaceWith(icon);
    document.title = next.title;
    for (const part of [".cluster", ".seen"]) {
      const [a, b] = [document.querySelector(part), next.querySelector(part)];
      if (a && b) sync(a, b);
    }
    const body = next.getElementById("main");
    for (const name of ["data-pass", "data-members"]) body.setAttribute(name, main.getAttribute(name)); // keep the home node's values
    sync(main, body);
    moveRing(main);
    shownAt = Date.now();
  }

  // markStale withdraws the page's answers until the next call of show.
  function markStale() {
    main.classList.add("old");
    const stale = main.querySelector(".stale");
    if (!stale) return;
    document.title = stale.querySelector("h1").textContent;
    document.querySelector("link[rel=icon]").href = stale.dataset.icon;
  }

  async function fetchPage(url, options, cancel) {
    const limits = [AbortSignal.timeout(pageTimeout), ...(cancel ? [cancel] : [])];
    const response = await fetch(url, { ...options, cache: "no-store", signal: AbortSignal.any(limits) });
    if (response.redirected && new URL(response.url).pathname === "/page/login") {
      location.assign(response.url); // the session has ended
      return new Promise(() => {});
    }
    if (!response.headers.get("Content-Type")?.startsWith("text/html") || response.status === 403) throw new Error("no page: " + response.status);
    return response.text();
  }

  // fetchHome aborts early if the node cannot even serve a static file.
  async function fetchHome() {
    const cancel = new AbortController();
    const page = fetchPage(location.href, { credentials: "same-origin" }, cancel.signal);
    const timer = setTimeout(() => {
      fetch(document.querySelector("link[rel=icon]").href, { cache: "no-store", signal: AbortSignal.timeout(probeTimeout) }).catch(() => cancel.abort());
    }, probeTimeout);
    try {
      return await page;
    } finally {
      clearTimeout(timer);
    }
  }

  const fetchMember = (m) => fetchPage(m.origin + "/page/view", { method: "POST", credentials: "omit", body: new URLSearchParams({ pass }) }).then((text) => ({ m, text }));

  // showBanner reports since when the home node has been unreachable, and links to other members.
  function showBanner(from) {
    if (!from) markStale();
    const since = lastResponseAt.toLocaleTimeString([], { hour12: false });
    const parts = [document.createElement("b"), ""];
    parts[0].textContent = `${homeName} has not answered since ${since}. `;
    parts[1] = from ? `Showing the status from ${from.name}. ` : "The status below is stale, because no other node answers either. Your browser may first need to accept another node's certificate; open its page: ";
    const links = (from ? [from] : members).flatMap((m) => {
      const a = document.createElement("a");
      a.href = m.origin + "/";
      a.textContent = from ? `Open the page of ${m.name}` : m.name;
      return [a, " "];
    });
    const key = parts[0].textContent + parts[1];
    if (banner.dataset.key === key) return;
    banner.dataset.key = key;
    banner.replaceChildren(...parts, ...links);
    banner.hidden = false;
  }

  function showHome(text) {
    lastResponseAt = new Date();
    shownNode = homeName;
    banner.hidden = true;
    delete banner.dataset.key;
    show(text);
  }

  async function poll() {
    if (shownNode === homeName) {
      try {
        showHome(await fetchHome());
        return;
      } catch {
        markStale(); // the other members may take long to answer
      }
    } else if (!probing) { // probe the unreachable node in the background
      probing = true;
      fetchHome().then(showHome, () => {}).finally(() => { probing = false; });
    }
    if (location.pathname !== "/") { showBanner(null); return; }
    const startedAt = Date.now();
    try {
      const { m, text } = await Promise.any(members.map(fetchMember));
      if (lastResponseAt > startedAt) return; // the home node has recovered meanwhile
      shownNode = m.name;
      show(text);
      showBanner(m);
    } catch {
      if (lastResponseAt > startedAt) return;
      shownNode = homeName;
      showBanner(null);
    }
  }

  // Charts of the last hour.
  const plots = new Map(); // by the chart's key
  const units = {
    rate: (v) => (v && v < 10 ? v.toFixed(1) : Math.round(v).toLocaleString("en")),
    count: (v) => Math.round(v).toLocaleString("en"),
    ms: (v) => (v >= 1000 ? (v / 1000).toFixed(1) + " s" : v.toFixed(v && v < 10 ? 1 : 0) + " ms"),
    bytes: (v) => { let i = 0; for (; v >= 1024 && i < 4; i++) v /= 1024; return (i && v < 10 ? v.toFixed(1) : Math.round(v)) + " " + ["B", "KB", "MB", "GB", "TB"][i]; },
  };
  const clock = (at, withSeconds) => new Date(at * 1000).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", second: withSeconds ? "2-digit" : undefined, hour12: false });
  const steps = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000, 20000, 50000, 100000];
  // Whole-number axis steps, so that no two ticks round to the same label.
  const axisSteps = { count: { incrs: steps }, bytes: { incrs: Array.from({ length: 50 }, (_, i) => 2 ** i) } };
  // The least height of each axis, so that a negligible value looks small.
  const axisMinimum = { rate: 1, count: 4, ms: 10, bytes: 2 ** 20 };
  let hour = null; // the latest history response

  // Parts are stacked by painting their running sums over each other, the total first.
  function columns(chart) {
    if (!chart.parts) return [chart.values];
    const sums = [];
    for (const part of chart.parts) sums.unshift(part.values.map((v, i) => (v == null ? null : v + (sums[0]?.[i] ?? 0))));
    return sums;
  }

  // legendOf returns the legend's entries in the order of the columns.
  const legendOf = (figure) => [...figure.querySelectorAll(".parts li")].reverse();

  function showPartsAtCursor(figure, u) {
    const i = u.cursor.left < 0 ? null : u.cursor.idx;
    legendOf(figure).forEach((entry, n) => {
      const label = entry.querySelector("span"), sum = u.data[n + 1]?.[i];
      if (i == null) label.textContent = label.dataset.now;
      else label.textContent = sum == null ? "–" : sum - (u.data[n + 2]?.[i] ?? 0);
    });
  }

  function plot(figure, chart, times, marks) {
    const style = getComputedStyle(document.documentElement);
    const colour = (name) => style.getPropertyValue("--" + name).trim();
    const container = figure.querySelector(".plot");
    const format = units[chart.unit];
    const axis = { stroke: colour("soft"), font: "11px Inter, sans-serif", ticks: { show: false }, gap: 6 };
    const valueLabel = figure.querySelector("b");
    const line = { stroke: colour("lead"), width: 1.6, fill: colour("lead-tint"), points: { show: false } };
    const areas = legendOf(figure).map((entry) => ({ width: 0, fill: getComputedStyle(entry, "::before").backgroundColor, points: { show: false } }));
    const u = new uPlot({
      width: container.clientWidth, height: container.clientHeight, padding: [8, 24, 0, 0], legend: { show: false },
      cursor: { y: false, points: { size: 7 }, sync: { key: "hour" }, drag: { x: false, y: false } },
      scales: { y: { range: (_, low, high) => [0, Math.max(high * 1.15, axisMinimum[chart.unit])] } },
      axes: [
        { ...axis, size: 24, space: 70, grid: { show: false }, values: (_, all) => all.map((at) => clock(at, all.length > 1 && all[1] - all[0] < 60)) },
        { ...axis, size: 52, space: 32, grid: { stroke: colour("edge"), width: 1 }, ...axisSteps[chart.unit], values: (_, all) => all.map(format) },
      ],
      series: [{}, ...(chart.parts ? areas : [line])],
      hooks: {
        // Show the value under the cursor in place of the current value.
        setCursor: [(u) => {
          const i = u.cursor.idx, v = i == null ? null : u.data[1][i];
          valueLabel.textContent = i == null || u.cursor.left < 0 ? valueLabel.dataset.now || valueLabel.textContent : `${v == null ? "–" : format(v)} at ${clock(u.data[0][i])}`;
          showPartsAtCursor(figure, u);
        }],
        draw: [(u) => {
          const { ctx } = u, { top, height, left, width } = u.bbox;
          ctx.save();
          ctx.strokeStyle = colour("warn-fill");
          ctx.lineWidth = devicePixelRatio;
          ctx.setLineDash([4 * devicePixelRatio, 3 * devicePixelRatio]);
          for (const at of u.marks) {
            const x = u.valToPos(at, "x", true);
            if (x < left || x > left + width) continue;
            ctx.beginPath();
            ctx.moveTo(x, top);
            ctx.lineTo(x, top + height);
            ctx.stroke();
          }
          ctx.restore();
        }],
      },
    }, null, (u, begin) => { u.marks = marks; container.replaceChildren(u.root); begin(); });
    u.setData([times, ...columns(chart)]);
    return u;
  }

  async function refreshCharts() {
    if (shownNode !== homeName || !document.querySelector("[data-chart]")) return;
    try {
      const response = await fetch("/page/history", { cache: "no-store", signal: AbortSignal.timeout(pageTimeout) });
      hour = await response.json();
    } catch { return; } // keep the current charts
    draw(hour);
  }

  function draw(h) {
    for (const chart of h.charts) {
      const figure = document.querySelector(`[data-chart="${chart.key}"]`);
      if (!figure) continue;
      const old = plots.get(chart.key);
      if (old && figure.contains(old.root)) {
        old.marks = h.marks;
        old.setData([h.times, ...columns(chart)]);
      } else {
        plots.set(chart.key, plot(figure, chart, h.times, h.marks));
      }
    }
  }

  function redrawCharts() { // after a theme or size change
    for (const u of plots.values()) u.destroy();
    plots.clear();
    if (hour) draw(hour);
  }

  async function pollLoop() {
    for (let elapsed = 0; ;) {
      const interval = Number(main.dataset.live);
      if (!interval) return;
      await new Promise((done) => setTimeout(done, Math.max(interval * 1000 - elapsed, 250)));
      if (document.hidden) await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
      const startedAt = Date.now();
      if (startedAt - shownAt > pageTimeout) markStale(); // the tab was hidden, or the device slept
      await poll();
      elapsed = Date.now() - startedAt;
    }
  }

  localizeTimes(document);
  moveRing(document);
  document.body.classList.add("polling");
  pollLoop();
  if (main.querySelector("[data-chart]")) {
    refreshCharts();
    setInterval(() => { if (!document.hidden) refreshCharts(); }, 10000);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redrawCharts);
    addEventListener("resize", () => requestAnimationFrame(redrawCharts));
  }
})();
