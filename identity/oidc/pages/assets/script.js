// Waits for the phone's answer and runs WebAuthn ceremonies. The pages say what to do in data attributes.
"use strict";

const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
const encode = (buffer) =>
  btoa(String.fromCharCode(...new Uint8Array(buffer))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

async function post(url, body) {
  const response = await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
  const result = await response.json();
  if (!response.ok) throw new Error(`${url}: ${JSON.stringify(result)}`, { cause: result.reason });
  return result;
}

// movedOn loads a login's page again if the login is no longer waiting, and reports whether it did.
async function movedOn(path) {
  try {
    const response = await fetch(path + "/status");
    if (response.status >= 500 || (await response.json()).waiting) return false;
  } catch {
    return false; // The network may come back.
  }
  location.replace(path);
  return true;
}

async function poll(path) {
  if (!(await movedOn(path))) setTimeout(poll, 700, path);
}

// ceremony creates a passkey or signs with one. The kind is "create" or "get".
async function ceremony(kind, url) {
  const link = location.hash.slice(1); // Only a passkey link has a fragment.
  const declined = [...document.querySelectorAll("[name=claim]:not(:checked)")].map((box) => box.value);
  const agreed = document.getElementById("consent") !== null;
  const { options, state } = await post(url + "/options", { link, declined, agreed });
  options.challenge = decode(options.challenge);
  if (options.user) options.user.id = decode(options.user.id);
  for (const c of options.excludeCredentials ?? options.allowCredentials ?? []) c.id = decode(c.id);

  const result = await navigator.credentials[kind]({ publicKey: options });
  const fields = kind === "create" ? ["attestationObject"] : ["authenticatorData", "signature", "userHandle"];
  const response = {};
  for (const name of ["clientDataJSON", ...fields]) {
    if (result.response[name]) response[name] = encode(result.response[name]);
  }
  const { next } = await post(url, { link, state, credential: { id: result.id, rawId: result.id, type: result.type, response } });
  location.assign(next);
}

for (const element of document.querySelectorAll("[data-poll]")) poll(element.dataset.poll);

for (const button of document.querySelectorAll("[data-ceremony]")) {
  button.addEventListener("click", async () => {
    const problem = document.getElementById("problem");
    problem.hidden = button.disabled = true;
    try {
      await ceremony(button.dataset.ceremony, button.dataset.url);
    } catch (error) {
      console.error(error);
      const suspended = document.getElementById("suspended");
      if (suspended && error.cause === "person-suspended") {
        suspended.hidden = false;
        return; // Another attempt would not help.
      }
      const login = button.closest("[data-login]")?.dataset.login; // It may have expired.
      if (!login || !(await movedOn(login))) problem.hidden = button.disabled = false;
    }
  });
  if (button.closest("[data-start]")) button.click(); // If the browser insists on a gesture, the button remains.
}

for (const form of document.querySelectorAll("[data-confirm]")) {
  form.addEventListener("submit", (event) => confirm(form.dataset.confirm) || event.preventDefault());
}

for (const form of document.querySelectorAll("[data-submit]")) form.submit();
