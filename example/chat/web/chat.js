import nodes from "./nodes.js";

const $ = (selector, parent = document) => parent.querySelector(selector);
const retryMillis = 500;
const watchWait = "4s"; // how long a node waits for a change before it responds
const watchTimeoutMillis = 7000; // how long the page waits for that response

let node = 0; // index of the node that serves the watch
let view; // the room or author on display

// call sends a command, and tries the nodes in turn until the outcome is known.
async function call(command, args, headers) {
  for (let i = node; ; i = (i + 1) % nodes.length) {
    const request = { method: "POST", headers, body: JSON.stringify(args), signal: AbortSignal.timeout(15_000) };
    const response = await fetch(`${nodes[i]}/${command}`, request).catch(() => undefined);
    const body = await response?.json().catch(() => undefined);
    if (body !== undefined && response.status !== 503 && response.status !== 504) {
      if (!response.ok) throw new Error(body.error.text);
      return body;
    }
    await new Promise((resolve) => setTimeout(resolve, retryMillis));
  }
}

// render uses only textContent for users' input, so that the browser never parses it as HTML.
function render(message) {
  const item = $("template").content.cloneNode(true);
  $(".author", item).textContent = message.author;
  $(".author", item).href = "#" + new URLSearchParams({ author: message.author });
  $(".room", item).textContent = "#" + message.room;
  $(".room", item).href = "#" + new URLSearchParams({ room: message.room });
  $("time", item).textContent = new Date(message.time).toLocaleTimeString([], { timeStyle: "short" });
  $("p", item).textContent = message.text;
  return item;
}

function setCursor(next) {
  view.next = next;
  $("#older").hidden = next === 0;
}

// showLatest merges the latest page into the list. A watch can skip updates, so a page that does not overlap replaces the list.
function showLatest(page) {
  const messages = (page.messages ?? []).toReversed();
  const known = messages.findIndex((message) => message.id === view.newest);
  if (known < 0) {
    $("#messages").replaceChildren();
    setCursor(page.next);
  }
  $("#messages").append(...messages.slice(known + 1).map(render));
  view.newest = messages.at(-1)?.id;
}

// watch long-polls the latest page until the signal aborts, and switches to the next node after a
// failure. An EventSource would not notice a frozen node, because it hides the keep-alive messages.
async function watch(signal) {
  const path = `${view.command}?${new URLSearchParams({ name: view.name })}`;
  const headers = {};
  while (!signal.aborted) {
    try {
      const deadline = AbortSignal.any([signal, AbortSignal.timeout(watchTimeoutMillis)]);
      const response = await fetch(`${nodes[node]}/${path}`, { headers, signal: deadline, cache: "no-store" });
      if (!response.ok) throw new Error(response.statusText);

      if (response.headers.has("Connect-Anew")) view.newest = undefined; // restored from a backup
      if (response.status !== 204) showLatest(await response.json());
      $("#status").textContent = `Connected to ${nodes[node]}`;
      headers["Connect-After"] = response.headers.get("Connect-Id");
      headers["Connect-Wait"] = watchWait;
    } catch {
      if (signal.aborted) return;
      $("#status").textContent = "Reconnecting…";
      node = (node + 1) % nodes.length;
      headers["Connect-Wait"] = "0s"; // the next node responds even if nothing has changed
      await new Promise((resolve) => setTimeout(resolve, retryMillis));
    }
  }
}

// navigate shows the room or the author that the URL fragment names.
function navigate() {
  view?.controller.abort();
  const fragment = new URLSearchParams(location.hash.slice(1));
  const command = fragment.has("author") ? "author" : "room";
  view = { command, name: fragment.get(command) || "general", controller: new AbortController() };
  $("h1").textContent = (command === "room" ? "#" : "Messages by ") + view.name;
  $("form").hidden = command !== "room";
  showLatest({ next: 0 });
  watch(view.controller.signal);
}

$("#older").onclick = async () => {
  const requested = view;
  const before = view.next;
  try {
    const page = await call(view.command, { name: view.name, before });
    if (view !== requested || view.next !== before) return; // the list has changed in the meantime
    $("#messages").prepend(...page.messages.toReversed().map(render));
    setCursor(page.next);
  } catch (error) {
    $("#error").textContent = error.message;
  }
};

$("form").onsubmit = async (event) => {
  event.preventDefault();
  $("#send").disabled = $("#text").readOnly = true;
  try {
    // All attempts carry the same key, so the message is posted once even if a response is lost.
    const draft = { room: view.name, author: $("#author").value, text: $("#text").value };
    await call("post", draft, { "Idempotency-Key": crypto.randomUUID() });
    $("#text").value = $("#error").textContent = "";
  } catch (error) {
    $("#error").textContent = error.message;
  }
  $("#send").disabled = $("#text").readOnly = false;
};

addEventListener("hashchange", navigate);
navigate();
