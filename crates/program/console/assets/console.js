// Keeps the page up to date: on every change it fetches the same page again and patches the differences into the DOM.
"use strict";
(() => {
  // The node sends a message every second, so the page reports a lost connection within 5 s.
  const SILENCE_TIMEOUT_MS = 4000;
  // The links to other nodes contain sign-in codes that expire.
  const REFRESH_INTERVAL_MS = 60000;

  const signInByLink = () => {
    const code = location.hash.slice(1);
    if (code.length < 32) return;
    history.replaceState(null, "", location.pathname + location.search);
    const form = document.getElementById("sign-in");
    if (!form) return;
    form.elements.secret.value = code;
    form.submit();
  };
  signInByLink();
  addEventListener("hashchange", signInByLink);

  // Formats a time as "2026-11-22 18:30:00" in the browser's time zone.
  const formatLocal = (time) => {
    const date = new Date(time);
    if (Number.isNaN(date.getTime())) return "";
    return new Date(date - date.getTimezoneOffset() * 60000).toISOString().slice(0, 19).replace("T", " ");
  };

  // Pages are rendered in UTC.
  const showLocalTimes = (page) => {
    for (const time of page.querySelectorAll("time[data-part]")) {
      time.textContent = formatLocal(time.dateTime).slice(...time.dataset.part.split(",")) || time.textContent;
      time.title = time.dateTime;
    }
    const parts = new Intl.DateTimeFormat("en", { timeZoneName: "short" }).formatToParts();
    for (const zone of page.querySelectorAll(".zone")) zone.textContent = parts.find(({ type }) => type === "timeZoneName").value;
    for (const input of page.querySelectorAll("input[data-time][value$=Z]")) {
      input.defaultValue = formatLocal(input.defaultValue) || input.defaultValue;
    }
    // Local days begin at other events than days in UTC.
    for (const heading of page.querySelectorAll(".events .day")) heading.remove();
    const dayOf = (row) => row && formatLocal(row.querySelector("time").dateTime).slice(0, 10);
    for (const row of page.querySelectorAll(".events > li")) {
      if (dayOf(row) === dayOf(row.previousElementSibling)) continue;
      row.before(Object.assign(page.createElement("li"), { className: "day", textContent: dayOf(row) }));
    }
  };
  showLocalTimes(document);
  document.addEventListener("formdata", ({ target, formData }) => {
    for (const { name, value } of target.querySelectorAll("input[data-time]")) {
      const [, day, time = "00:00"] = value.trim().match(/^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d)?))?$/) ?? [];
      if (day) formData.set(name, new Date(`${day}T${time}`).toJSON() ?? value);
    }
  }, true);
  if (!document.querySelector("nav")) return;

  const banner = document.getElementById("gone");
  const isLive = document.querySelector("main").hasAttribute("data-live");
  // A page whose content is not part of the cluster status is fetched again on every message.
  const isPolled = document.querySelector("[data-poll]") !== null;
  const rules = { createHTML: (text) => text };
  const ownPages = window.trustedTypes?.createPolicy("own-pages", rules) ?? rules;
  let [lastMessageAt, lastFetchAt] = [Date.now(), Date.now()];
  let [isFetching, isDue] = [false, false];
  let stream;

  // Reuses elements, to preserve focus, typed text and open details. Those with an id are matched even if they moved.
  const morph = (old, next) => {
    if (old.isEqualNode(next)) return;
    if (old.nodeName !== next.nodeName) return old.replaceWith(next);
    if (old.nodeType !== Node.ELEMENT_NODE) return void (old.nodeValue = next.nodeValue);
    for (const { name } of [...old.attributes]) if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    const wanted = [...next.childNodes];
    const byId = new Map([...old.children].map((child) => [child.id, child]));
    wanted.forEach((child, index) => {
      const present = old.childNodes[index];
      const kept = child.id ? byId.get(child.id) : present?.id ? undefined : present;
      if (!kept || kept !== present) old.insertBefore(kept ?? child, present ?? null);
      if (kept) morph(kept, child);
    });
    while (old.childNodes.length > wanted.length) old.lastChild.remove();
  };

  const show = (page) => {
    const focused = document.activeElement;
    showLocalTimes(page);
    if (banner.hidden) morph(banner.firstChild, page.getElementById("gone").firstChild);
    if (!isLive) return;
    document.title = page.title;
    for (const part of ["main", "header"]) morph(document.querySelector(part), page.querySelector(part));
    if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
  };

  const refresh = async () => {
    isDue = isFetching;
    if (isFetching) return;
    [isFetching, lastFetchAt] = [true, Date.now()];
    try {
      const response = await fetch(isLive ? location.href : "/console/", { signal: AbortSignal.timeout(30000) });
      if (response.status === 401) return location.assign("/console/");
      const text = await response.text();
      // Ignore a truncated response.
      if (!text.endsWith("</html>")) throw new Error("incomplete page");
      show(new DOMParser().parseFromString(ownPages.createHTML(text), "text/html"));
    } catch {
      // Retry on the next message from the stream.
      lastFetchAt = 0;
    }
    isFetching = false;
    if (isDue) refresh();
  };

  const setDisconnected = (isDisconnected) => {
    banner.hidden = !isDisconnected;
    document.body.classList.toggle("stale", isDisconnected);
    if (isDisconnected) banner.querySelector("time").textContent = formatLocal(lastMessageAt).slice(11);
  };

  const listen = () => {
    stream?.close();
    // Over plain HTTP (`ssh -L`) a browser allows six connections per host; background tabs must not use them up.
    if (document.hidden && location.protocol === "http:") return;
    stream = new EventSource("/console/changes");
    stream.onerror = () => stream.readyState === EventSource.CLOSED && refresh();
    stream.onmessage = ({ data }) => {
      lastMessageAt = Date.now();
      setDisconnected(false);
      const isOutdated = lastMessageAt - lastFetchAt > REFRESH_INTERVAL_MS;
      if (data === "refused" || (data === "changed" && isLive) || isPolled || isOutdated) refresh();
    };
  };

  setInterval(() => banner.hidden && Date.now() - lastMessageAt > SILENCE_TIMEOUT_MS && setDisconnected(true), 250);
  // Reconnect explicitly: a connection to a node that has lost power takes minutes to time out.
  setInterval(() => banner.hidden || listen(), SILENCE_TIMEOUT_MS);
  document.addEventListener("visibilitychange", listen);
  listen();
})();
