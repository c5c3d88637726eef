// The console's only behaviour in the browser: it guards the search box and verifies the receipt on a certificate's page.
import { Refused, fingerprint, fromBase64, supported, verifyReceipt } from "./receipt.js";

const byID = (id) => document.getElementById(id);

const search = byID("search");
search.q.addEventListener("input", () => {
  search.q.setCustomValidity(search.q.value.includes("PRIVATE KEY") ? search.dataset.private : "");
});
document.querySelector(".areas [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });

const panel = byID("receipt");
if (panel) setUpReceipt();

async function download(url) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`${url}: ${response.status}`);
  return response.text();
}

async function setUpReceipt() {
  if (!(await supported())) {
    panel.dataset.state = "unsupported";
    return;
  }
  const storageKey = "trust policy for " + panel.dataset.policyUrl;
  let latest = 0; // Only the newest verification may show its result.

  // verify verifies the receipt with the user's own policy or, if that is null, with the node's.
  async function verify(own) {
    const run = ++latest, shown = { state: "verified" };
    panel.dataset.state = "working";
    try {
      const policy = own ?? (await download(panel.dataset.policyUrl));
      shown.fingerprint = await fingerprint(policy);
      const receipt = await download(panel.dataset.url);
      shown.cosigners = await verifyReceipt(policy, receipt, fromBase64(panel.dataset.certificate), BigInt(panel.dataset.index), Date.now());
    } catch (error) {
      shown.state = error instanceof Refused ? "failed" : "unreachable";
      shown.failure = error.message;
    }
    if (run !== latest) return;
    byID("fingerprint").textContent = shown.fingerprint ?? "";
    byID("cosigners").textContent = shown.cosigners?.join(", ") ?? "";
    byID("failure").textContent = shown.failure ?? "";
    panel.dataset.policy = own === null ? "node" : "own";
    panel.dataset.state = shown.state;
  }

  // choose verifies with a policy, and remembers it for other pages. A file that is no policy is never stored.
  function choose(own) {
    try {
      if (own === null) localStorage.removeItem(storageKey);
      else if (/^quorum /m.test(own)) localStorage.setItem(storageKey, own);
    } catch { /* Storage is disabled, so the choice lasts for this page only. */ }
    verify(own);
  }

  byID("use-policy").addEventListener("click", () => choose(byID("policy-text").value.trim() + "\n"));
  byID("policy-file").addEventListener("change", async ({ target }) => {
    if (target.files.length > 0) choose(await target.files[0].slice(0, 65537).text());
  });
  byID("forget").addEventListener("click", () => choose(null));

  let stored = null;
  try {
    stored = localStorage.getItem(storageKey);
  } catch { /* Storage is disabled. */ }
  verify(stored);
}
