// The browser's side of the pages. The server renders all content, and escapes every text in it. This script fetches
// that content with the session secret, which only this origin can read and which no cookie carries.
const texts = {
  "en": {
    copy: "Copy", copied: "Copied", ended: "This session has ended", again: "Run the command again in your terminal.",
    used: "This link was already used",
    stolen: "If you did not use it, press Ctrl-C in the terminal at once. Run the command again for a new link.",
    elsewhere: "Another site has opened this page", overview: "Go to the overview",
    offline: "The program in the terminal does not answer. This page may be out of date.",
    lost: "This file is no longer available.",
  },
  "zh-Hans": {
    copy: "复制", copied: "已复制", ended: "本次会话已结束", again: "请在终端中重新运行该命令。",
    used: "此链接已被使用",
    stolen: "如果不是您本人使用的，请立即在终端按 Ctrl-C。重新运行该命令可获得新链接。",
    elsewhere: "此页面由其他网站打开", overview: "前往概览",
    offline: "终端中的程序没有响应，本页内容可能已过时。",
    lost: "此文件已不可用。",
  },
};
const refreshInterval = 10_000; // milliseconds
const root = document.documentElement;
const say = (name) => texts[root.lang][name];
const element = (name, properties) => Object.assign(document.createElement(name), properties);
const pause = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

class Ended extends Error {}

// request fetches from the server. A refresh does not count as use of the session.
async function request(url, { refresh, ...options } = {}) {
  const headers = { "Authorization": "Bearer " + sessionStorage.secret, "Accept-Language": root.lang };
  if (refresh) headers["Quorate-Refresh"] = "1";
  const response = await fetch(url, { ...options, headers });
  document.getElementById("offline")?.remove();
  if (response.status === 401) throw new Ended();
  return response;
}

// guarded returns a function that runs a task, and says so if the server is gone.
const guarded = (task) => async (...args) => {
  try {
    await task(...args);
  } catch (error) {
    if (error instanceof Ended || !document.querySelector("main")) return showOnly("ended", "again");
    if (!(error instanceof TypeError)) throw error;
    if (document.getElementById("offline")) return;
    document.body.append(element("p", { id: "offline", className: "notice", role: "alert", textContent: say("offline") }));
  }
};

// showOnly replaces the page with a message.
function showOnly(title, text, link) {
  const main = element("main");
  main.append(element("h1", { textContent: say(title) }), element(link ? "a" : "p", { textContent: say(text), href: link }));
  document.body.replaceChildren(main);
}

// addCopyButtons gives each text to copy its button.
function addCopyButtons(within) {
  for (const text of within.querySelectorAll(".copy pre")) {
    const button = element("button", { type: "button", className: "quiet", textContent: say("copy") });
    button.addEventListener("click", async () => {
      await navigator.clipboard.writeText(text.textContent);
      button.textContent = say("copied");
      await pause(2000);
      button.textContent = say("copy");
    });
    text.before(button);
  }
}

let shownPage = "";

// load shows the page at the current address. A refresh keeps the keyboard's position, and waits while the admin types.
async function load(refresh) {
  const url = new URL(location);
  if (url.pathname === "/search" && !url.searchParams.has("q")) url.searchParams.set("q", sessionStorage.search ?? "");
  const html = await (await request(url, { refresh })).text();
  if (html === shownPage || refresh && document.querySelector("#search input:focus")?.value) return;
  const stops = () => [...document.querySelectorAll("a, button")], focused = stops().indexOf(document.activeElement);
  document.body.innerHTML = shownPage = html;
  document.title = document.querySelector("h1").textContent + " · Quorate";
  addCopyButtons(document);
  stops()[focused]?.focus({ preventScroll: true });
  if (!refresh) document.querySelector(".areas [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  for (const panel of document.querySelectorAll("[data-job]")) follow(panel, panel.dataset.job + "/state");
}

// follow shows the state of a job in a panel until the job has ended. A later call for the same panel takes over.
const follow = guarded(async (panel, url, options) => {
  panel.polling?.abort();
  const { signal } = (panel.polling = new AbortController());
  try {
    for (;;) {
      const { state, path, version } = showJob(panel, await (await request(url, { ...options, signal })).text());
      if (state !== "running" && state !== "asking") return;
      [url, options] = [`${path}/state?seen=${version}`, { refresh: true }];
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
});

// showJob shows a job's state. The form stays in the page, so it keeps what was typed if the command fails.
function showJob(panel, html) {
  const next = element("div", { innerHTML: html }).firstElementChild, shown = panel.firstElementChild?.dataset;
  const { state, path, version, field } = next.dataset, form = panel.parentNode.querySelector("form.action");
  if (shown?.path === path && shown.state === state && (state === "running" || shown.version === version)) {
    panel.querySelector(".live")?.replaceWith(next.querySelector(".live"));
    return next.dataset;
  }
  panel.replaceChildren(next);
  addCopyButtons(panel);
  if (form) form.hidden = !["failed", "cancelled", "negative"].includes(state);
  const culprit = field && form?.querySelector(`.field[data-name="${CSS.escape(field)}"]`);
  if (culprit) {
    const input = culprit.querySelector("input, select, textarea"), error = next.querySelector(".error");
    culprit.querySelector(".error").textContent = error.textContent;
    error.remove();
    culprit.closest("details")?.setAttribute("open", "");
    input?.setAttribute("aria-invalid", "true");
    input?.focus();
  } else {
    next.querySelector(".notice").focus({ preventScroll: true });
    next.scrollIntoView({ block: "nearest" });
  }
  return next.dataset;
}

async function submit(form) {
  for (const error of form.querySelectorAll(".error")) error.textContent = "";
  for (const input of form.querySelectorAll("[aria-invalid]")) input.removeAttribute("aria-invalid");
  const panel = form.parentNode.querySelector(".job");
  panel.replaceChildren();
  form.setAttribute("aria-busy", "true"); // A second press of the button must not run the command twice.
  await follow(panel, form.getAttribute("data-form"), { method: "POST", body: new FormData(form) });
  form.removeAttribute("aria-busy");
}

// preview shows the command line for what was typed. Only the newest answer counts.
async function preview(form) {
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, value.name ?? value]));
  const asked = (form.previewed = body);
  const response = await request(form.getAttribute("data-form") + "/command", { method: "POST", body });
  const line = await response.text();
  if (response.ok && form.previewed === asked) form.querySelector(".copy pre").textContent = line;
}

async function download(link) {
  const response = await request(link.href);
  const name = response.headers.get("Content-Disposition")?.match(/filename="?([^"]+)/)?.[1];
  if (!name) return link.replaceWith(element("span", { className: "error", role: "alert", textContent: say("lost") }));
  const href = URL.createObjectURL(await response.blob());
  element("a", { href, download: name }).click();
  await pause(60_000);
  URL.revokeObjectURL(href);
}

function listen() {
  // The text may be a person's name or number, so it stays out of the address and of the browser's history.
  addEventListener("submit", (event) => {
    if (event.target.id !== "search") return;
    event.preventDefault();
    sessionStorage.search = event.target.q.value;
    location.assign("/search");
  });
  addEventListener("submit", (event) => {
    if (!event.target.matches(".action")) return;
    event.preventDefault();
    if (!event.target.hasAttribute("aria-busy")) submit(event.target);
  });
  addEventListener("input", ({ target }) => target.form?.matches(".action") && guarded(preview)(target.form));
  addEventListener("click", (event) => {
    const button = event.target.closest("[data-post]"), link = event.target.closest("a.download");
    if (button) follow(button.closest(".job"), button.dataset.post, { method: "POST" });
    if (!link) return;
    event.preventDefault();
    guarded(download)(link);
  });
  // The browser must not bring back a page with a secret.
  addEventListener("pageshow", ({ persisted }) => persisted && location.reload());
}

// shareSecret gives the secret to the new tabs of this origin, and asks for it if this tab is one.
async function shareSecret() {
  const tabs = new BroadcastChannel("session");
  const received = new Promise((resolve) => tabs.addEventListener("message", ({ data }) => {
    if (data) resolve(sessionStorage.secret ??= data);
    else if (sessionStorage.secret) tabs.postMessage(sessionStorage.secret);
  }));
  if (sessionStorage.secret) return;
  tabs.postMessage("");
  await Promise.race([received, pause(3000)]);
}

// start exchanges the token in the link. It keeps the token out of the browser's history.
async function start() {
  const headers = { Authorization: "Bearer " + location.hash.slice(1) };
  history.replaceState(null, "", "/start");
  const response = await fetch("/session", { method: "POST", headers });
  if (!response.ok) return showOnly("used", "stolen");
  sessionStorage.secret = await response.text();
  location.replace("/");
}

async function main() {
  const wish = new URLSearchParams(location.search).get("lang");
  const elsewhere = "elsewhere" in document.body.dataset;
  if (Object.hasOwn(texts, wish) && !elsewhere) localStorage.language = wish;
  root.lang = (localStorage.language ?? navigator.language).startsWith("zh") ? "zh-Hans" : "en";
  if (location.pathname === "/start") return start();
  if (elsewhere) return showOnly("elsewhere", "overview", "/");
  await shareSecret();
  listen();
  await load(false);
  while (document.querySelector("[data-refresh]")) {
    await pause(refreshInterval);
    await guarded(load)(true);
  }
}

guarded(main)();
