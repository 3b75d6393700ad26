// The behaviour that all pages share. Pages use it through the global object `Rucket`.
"use strict";

window.Rucket = (() => {
  const root = document.documentElement;
  const UNREACHABLE = "The server did not respond. Check your connection and try again.";
  const POLL_GRACE_S = 7;
  const POLL_TIMEOUT_MS = 30_000;
  const initializers = [];

  function element(tag, className, text) {
    return Object.assign(document.createElement(tag), { className, textContent: text ?? "" });
  }

  function icon(name) {
    const icons = document.getElementById("icons").content;
    return icons.querySelector(`[data-icon="${name}"] svg`).cloneNode(true);
  }

  function url(path, query = {}) {
    const given = Object.entries(query).filter(([, value]) => value != null && value !== "");
    return root.dataset.prefix + path + (given.length ? `?${new URLSearchParams(given)}` : "");
  }

  function bytes(size) {
    const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let exponent = 0;
    for (; Math.abs(size) >= 1024 && exponent < units.length - 1; exponent++) size /= 1024;
    return `${Number(size.toFixed(exponent ? 1 : 0))} ${units[exponent]}`;
  }

  // Calls `initialize` once for each matching element, now and after every swap.
  function ready(selector, initialize) {
    const seen = new WeakSet();
    const run = () => {
      for (const found of document.querySelectorAll(selector)) {
        if (seen.has(found)) continue;
        seen.add(found);
        initialize(found);
      }
    };
    initializers.push(run);
    queueMicrotask(run);
  }

  function toast(text, tone = "success") {
    const list = document.getElementById("toasts");
    const item = element("div", `toast ${tone}`);
    const close = element("button", "button ghost small icon-only");
    close.setAttribute("aria-label", "Dismiss");
    close.append(icon("x"));
    close.addEventListener("click", () => item.remove());
    const symbol = icon(tone === "success" ? "circle-check" : "circle-alert");
    item.append(symbol, element("span", "break", text), close);
    // Showing the popover again places it above an open dialog.
    list.togglePopover?.(false);
    list.togglePopover?.(true);
    list.append(item);
    if (list.children.length > 3) list.firstElementChild.remove();
    if (tone !== "danger") setTimeout(() => item.remove(), Math.max(6000, text.length * 100));
  }

  function confirm({ title, text, label, typed }) {
    const dialog = document.getElementById("confirm");
    const field = dialog.querySelector(".field");
    const input = field.querySelector("input");
    const accept = dialog.querySelector("[value=yes]");
    dialog.querySelector("h2").textContent = title || "Are you sure?";
    dialog.querySelector("p").textContent = text;
    field.querySelector("code").textContent = typed || "";
    accept.textContent = label || "Confirm";
    field.hidden = !typed;
    input.value = dialog.returnValue = "";
    input.oninput = () => (accept.disabled = Boolean(typed) && input.value !== typed);
    input.oninput();
    dialog.showModal();
    return new Promise((resolve) => {
      dialog.onclose = () => resolve(dialog.returnValue === "yes");
    });
  }

  function headers() {
    const token = document.querySelector("meta[name=csrf-token]").content;
    return { "X-CSRF-Token": token, "X-Requested-With": "fetch" };
  }

  // A sign-in in another tab replaces the session, and with it the token. Returns whether this page
  // now has the token of a session of the same user.
  async function refreshToken() {
    const meta = document.querySelector("meta[name=csrf-token]");
    const response = await fetch(url("/session"), { headers: headers() }).catch(() => null);
    const session = response?.ok ? await response.json() : {};
    if (session.user !== meta.dataset.user) return false;
    for (const field of document.querySelectorAll("input[name=csrf]")) {
      if (field.value === meta.content) field.value = session.csrf_token;
    }
    meta.content = session.csrf_token;
    return true;
  }

  function signInAgain() {
    location.assign(url("/sign-in", { next: location.pathname + location.search, ended: 1 }));
  }

  // Returns the decoded JSON response, or throws an error that has `status` and `code`.
  async function request(address, options) {
    try {
      return await requestOnce(address, options);
    } catch (error) {
      if (error.code !== "InvalidCsrfToken" || !(await refreshToken())) throw error;
      return requestOnce(address, options);
    }
  }

  async function requestOnce(address, { json, ...options } = {}) {
    const all = { ...headers(), ...options.headers };
    if (json !== undefined) {
      all["Content-Type"] = "application/json";
      options = { method: "POST", ...options, body: JSON.stringify(json) };
    }
    let response;
    try {
      response = await fetch(address, { ...options, headers: all });
    } catch (error) {
      if (error.name === "AbortError") throw error;
      throw Object.assign(new Error(UNREACHABLE), { status: 0, code: "NetworkError" });
    }
    const isJson = response.headers.get("content-type")?.startsWith("application/json");
    const body = isJson ? await response.json() : await response.text();
    if (response.ok) return body;
    if (response.status === 401) signInAgain();
    const { code = "HttpError", message = statusMessage(response.status) } = body.error ?? {};
    throw Object.assign(new Error(message), { status: response.status, code, field: response.headers.get("X-Rucket-Field") });
  }

  function statusMessage(status) {
    return status ? `The request failed with status ${status}. Try again.` : UNREACHABLE;
  }

  // The server has described a dangerous change. If the user accepts it, the request is repeated.
  const confirmedTokens = new WeakMap();
  async function confirmAndRepeat(xhr, { elt: source, verb, path }) {
    const question = JSON.parse(xhr.responseText);
    if (!(await confirm(question))) return;
    confirmedTokens.set(source, question.token);
    htmx.ajax(verb, path, { source });
  }

  function showFieldError(input, text) {
    const message = element("p", "field-error break", text);
    message.setAttribute("role", "alert");
    message.dataset.failure = "";
    message.id = `${input.id || "field"}-error`;
    input.setAttribute("aria-invalid", "true");
    input.setAttribute("aria-errormessage", message.id);
    input.closest("details")?.setAttribute("open", "");
    if (input.closest(".field")) input.after(message);
    else input.parentElement.after(message);
    input.focus();
  }

  function clearErrors(scope) {
    scope?.querySelectorAll("[data-failure]").forEach((message) => message.remove());
    scope?.querySelectorAll("[aria-invalid]").forEach((input) => input.removeAttribute("aria-invalid"));
  }

  // A form that replaces stored values starts from those values, and not from a cancelled edit.
  function openDialog(dialog) {
    clearErrors(dialog);
    dialog.querySelector("form:has([name=revision]):not(:has([type=search]))")?.reset();
    dialog.showModal();
  }

  // The time of the last successful refresh of each polled view.
  const refreshedAt = new WeakMap();

  function showAge(view) {
    const ageS = Math.floor((Date.now() - refreshedAt.get(view)) / 1000);
    const hasFailed = view.querySelector(":scope > [data-failure]");
    if (!(ageS > parseInt(view.dataset.poll) + POLL_GRACE_S || (hasFailed && ageS >= 0))) return;
    let notice = view.querySelector(":scope > [data-age]");
    if (!notice) {
      notice = element("div", "alert warning");
      notice.dataset.age = "";
      notice.append(icon("circle-alert"), element("p", ""));
      view.prepend(notice);
    }
    const age = ageS < 120 ? `${ageS} s` : ageS < 7200 ? `${Math.floor(ageS / 60)} min` : `${Math.floor(ageS / 3600)} h`;
    notice.lastChild.textContent = `These figures are stale. They were last updated ${age} ago, so the current state is unknown.`;
  }
  const showAges = () => document.querySelectorAll("[data-poll]").forEach(showAge);

  const repeatedRequests = new WeakSet();

  // Shows a failed htmx request where the user is looking.
  async function showFailure({ detail: { xhr, target, requestConfig } }) {
    if (xhr.status === 401) return signInAgain();
    if (xhr.getResponseHeader("X-Rucket-Confirmation")) return confirmAndRepeat(xhr, requestConfig);
    const { elt: source, verb } = requestConfig;
    const hasStaleToken = xhr.getResponseHeader("X-Rucket-Error") === "InvalidCsrfToken";
    if (hasStaleToken && !repeatedRequests.delete(source) && (await refreshToken())) {
      repeatedRequests.add(source);
      confirmedTokens.set(source, requestConfig.headers["X-Rucket-Confirmed"] ?? "");
      await htmx.ajax(verb, requestConfig.path, { source });
      return repeatedRequests.delete(source);
    }
    let alert = element("div", "alert danger");
    if (xhr.getResponseHeader("X-Rucket-Error")) {
      const template = document.createElement("template");
      template.innerHTML = xhr.responseText; // The console has escaped this fragment.
      alert = template.content.firstElementChild;
    } else {
      alert.setAttribute("role", "alert");
      alert.append(icon("circle-alert"), element("div", ""));
      alert.lastChild.append(element("p", "", statusMessage(xhr.status)));
    }
    alert.dataset.failure = "";
    const form = source.closest("form");
    const isLoading = target === source && source.matches("div, section");
    const field = form?.elements.namedItem(xhr.getResponseHeader("X-Rucket-Field") ?? "");
    if (field instanceof HTMLElement) {
      showFieldError(field, alert.querySelector("p").textContent);
    } else if (verb !== "get" && form?.querySelector("input:not([type=hidden]), textarea, select")) {
      form.prepend(alert);
      alert.scrollIntoView({ block: "nearest" });
    } else if (verb === "get" && (isLoading || (target !== source && target.matches("div:not(#modal)")))) {
      const retry = element("button", "button small", "Retry");
      retry.type = "button";
      retry.addEventListener("click", () => {
        retry.classList.add("busy");
        htmx.ajax("get", xhr.responseURL || requestConfig.path, { source, target });
      });
      alert.append(retry);
      // Keep the last content, because it may contain the element that sent the request.
      target.querySelectorAll(".skeleton, [data-failure]").forEach((old) => old.remove());
      target.prepend(alert);
    } else {
      toast(alert.querySelector("p").textContent, "danger");
    }
  }

  async function copy(button) {
    const text = button.dataset.copy;
    if (navigator.clipboard) {
      await navigator.clipboard.writeText(text);
    } else {
      // Browsers offer the clipboard API only over HTTPS and on localhost.
      const area = element("textarea", "sr-only", text);
      button.after(area);
      area.select();
      document.execCommand("copy");
      area.remove();
      button.focus();
    }
    toast("Copied to the clipboard.");
  }

  function showTheme() {
    for (const button of document.querySelectorAll("[data-set-theme]")) {
      button.setAttribute("aria-pressed", button.dataset.setTheme === root.dataset.theme);
    }
  }

  function closeMenus(except) {
    for (const menu of document.querySelectorAll("details.menu[open]")) menu.open = menu === except;
  }

  // Menus have a fixed position, so that a scrolling table does not cut them off.
  function placeMenu(menu) {
    const items = menu.querySelector(".menu-items");
    const anchor = menu.querySelector("summary").getBoundingClientRect();
    const fitsBelow = anchor.bottom + items.offsetHeight + 12 < innerHeight;
    items.style.top = `${fitsBelow ? anchor.bottom + 4 : anchor.top - items.offsetHeight - 4}px`;
    items.style.left = `${Math.max(8, anchor.right - items.offsetWidth)}px`;
  }

  const placeMenus = () => document.querySelectorAll("details.menu[open]").forEach(placeMenu);
  const on = document.addEventListener.bind(document);
  on("toggle", placeMenus, true);
  on("scroll", placeMenus, true);

  on("click", ({ target }) => {
    closeMenus(target.closest("summary")?.parentElement);
    const button = target.closest("button, a");
    if (!button) return;
    const data = button.dataset;
    if (data.open) openDialog(document.getElementById(data.open));
    if ("close" in data) button.closest("dialog").close();
    if ("copy" in data) copy(button).catch(() => toast("The browser refused to copy.", "danger"));
    if ("toggleNavigation" in data) {
      button.setAttribute("aria-expanded", button.closest(".sidebar").classList.toggle("open"));
    }
    if (data.setTheme) {
      root.dataset.theme = data.setTheme;
      showTheme();
      document.dispatchEvent(new Event("rucket:theme"));
      localStorage.setItem("rucket-theme", data.setTheme);
    }
  });

  on("keydown", ({ key }) => {
    if (key !== "Escape") return;
    document.querySelector("details.menu[open] summary")?.focus();
    closeMenus();
  });

  on("htmx:load", () => initializers.forEach((run) => run()));
  on("htmx:responseError", showFailure);
  on("htmx:sendError", showFailure);
  on("htmx:timeout", showFailure);
  on("htmx:afterSwap", ({ detail: { target } }) => target && refreshedAt.set(target, Date.now()));
  on("visibilitychange", showAges);
  setInterval(showAges, 1000);
  // Forms that the browser submits by itself cannot be repeated with a new token. The sign-in
  // form has a token of its own.
  on("submit", async (event) => {
    const form = event.target;
    if (event.defaultPrevented || form.elements.csrf?.value !== headers()["X-CSRF-Token"]) return;
    event.preventDefault();
    await refreshToken();
    form.submit();
  });

  on("htmx:configRequest", ({ detail }) => {
    if ("poll" in detail.elt.dataset) detail.timeout = POLL_TIMEOUT_MS;
    detail.headers["X-CSRF-Token"] = headers()["X-CSRF-Token"];
    if (confirmedTokens.has(detail.elt)) detail.headers["X-Rucket-Confirmed"] = confirmedTokens.get(detail.elt);
    confirmedTokens.delete(detail.elt);
  });

  on("htmx:confirm", async (event) => {
    const { question, elt, issueRequest } = event.detail;
    if (!question) return;
    event.preventDefault();
    if (confirmedTokens.has(elt)) return issueRequest(true);
    const data = elt.closest("[hx-confirm]").dataset;
    const { confirmTitle: title, confirmLabel: label, confirmText: typed } = data;
    if (await confirm({ title, text: question, label, typed })) issueRequest(true);
  });

  on("htmx:beforeRequest", (event) => {
    const { elt, xhr, requestConfig } = event.detail;
    const trigger = requestConfig.triggeringEvent;
    // Polling pauses while the tab is hidden, or while it would close a menu or a dialog.
    if ("poll" in elt.dataset && !trigger && !elt.querySelector(".skeleton, .busy")) {
      if (document.hidden || elt.querySelector("dialog[open], details.menu[open]")) {
        return event.preventDefault();
      }
    }
    const button = trigger?.submitter ?? (elt.matches("button") ? elt : null);
    if (requestConfig.verb !== "get") {
      if (button?.classList.contains("busy")) return event.preventDefault();
      clearErrors(elt.closest("form"));
    }
    // The attribute `disabled` would take the keyboard focus away from the button.
    button?.classList.add("busy");
    button?.setAttribute("aria-disabled", "true");
    xhr.addEventListener("loadend", () => {
      const text = xhr.getResponseHeader("X-Rucket-Toast");
      if (text) toast(JSON.parse(text));
      button?.classList.remove("busy");
      button?.removeAttribute("aria-disabled");
    });
  });

  let localTime; // Creating a format takes several milliseconds.
  ready("time[datetime]", (time) => {
    localTime ??= new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
    time.title = time.dateTime;
    time.textContent = localTime.format(new Date(time.dateTime));
  });
  ready("dialog[data-open-now]", (dialog) => dialog.showModal());
  // A region that may scroll must be reachable by keyboard.
  ready(".table-wrap, pre.code", (region) => {
    if (!region.querySelector("a[href], button, summary")) region.tabIndex = 0;
  });
  ready(".tabs [aria-current], .subnav [aria-current]", (link) => {
    const list = link.closest(".tabs, .subnav");
    list.scrollLeft = link.offsetLeft - list.offsetLeft - (list.clientWidth - link.offsetWidth) / 2;
  });
  ready("#toasts", (list) => list.dataset.toast && toast(list.dataset.toast));
  showTheme();

  return { bytes, clearErrors, confirm, fetch: request, headers, icon, ready, refreshToken, showFieldError, toast, url };
})();
