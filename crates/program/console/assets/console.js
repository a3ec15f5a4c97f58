// Follows the cluster: when something has changed, the same page is fetched again, and the differences are put in place.
"use strict";
(() => {
  // The node speaks every second, so a page says within 5 s that it is gone.
  const SILENT_MS = 4000;
  // The links to other nodes carry codes that expire.
  const RENEW_MS = 60000;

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
  if (!document.querySelector("nav")) return;

  const gone = document.getElementById("gone");
  const isLive = document.querySelector("main").hasAttribute("data-live");
  const rules = { createHTML: (text) => text };
  const ownPages = window.trustedTypes?.createPolicy("own-pages", rules) ?? rules;
  let [heard, fetched] = [Date.now(), Date.now()];
  let [isFetching, isDue] = [false, false];
  let stream;

  // Elements stay, so that focus, typed text and opened details do. Those with an id are found wherever they have moved.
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
    if (gone.hidden) morph(gone.firstChild, page.getElementById("gone").firstChild);
    if (!isLive) return;
    document.title = page.title;
    for (const part of ["main", "header"]) morph(document.querySelector(part), page.querySelector(part));
    if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
  };

  const refresh = async () => {
    isDue = isFetching;
    if (isFetching) return;
    [isFetching, fetched] = [true, Date.now()];
    try {
      const answer = await fetch(isLive ? location.href : "/console/", { signal: AbortSignal.timeout(30000) });
      if (answer.status === 401) return location.assign("/console/");
      const text = await answer.text();
      // Half an answer replaces nothing.
      if (!text.endsWith("</html>")) throw new Error("no page");
      show(new DOMParser().parseFromString(ownPages.createHTML(text), "text/html"));
    } catch {
      // It is tried again with the next word of the stream.
      fetched = 0;
    }
    isFetching = false;
    if (isDue) refresh();
  };

  const markGone = (isGone) => {
    gone.hidden = !isGone;
    document.body.classList.toggle("stale", isGone);
    if (isGone) gone.querySelector("time").textContent = new Date(heard).toISOString().slice(11, 19);
  };

  const listen = () => {
    stream?.close();
    // Over `ssh -L` a browser has six connections, which tabs in the background must not use up.
    if (document.hidden && location.protocol === "http:") return;
    stream = new EventSource("/console/changes");
    stream.onerror = () => stream.readyState === EventSource.CLOSED && refresh();
    stream.onmessage = ({ data }) => {
      heard = Date.now();
      markGone(false);
      if (data === "refused" || (data === "changed" && isLive) || heard - fetched > RENEW_MS) refresh();
    };
  };

  setInterval(() => gone.hidden && Date.now() - heard > SILENT_MS && markGone(true), 250);
  // A connection to a node that has lost its power ends only after minutes.
  setInterval(() => gone.hidden || listen(), SILENT_MS);
  document.addEventListener("visibilitychange", listen);
  listen();
})();
