// The behaviour of the policy editor, the simulators and new secrets.
"use strict";

Rucket.ready("[data-policy-editor]", (editor) => {
  const text = editor.querySelector("textarea");
  const template = editor.querySelector("[data-template]");
  const value = editor.querySelector("[data-template-value]");
  const add = editor.querySelector("[data-add-statement]");

  // A result describes the text at the time of the check.
  text.addEventListener("input", () => {
    for (const result of document.querySelectorAll("[data-result]")) result.replaceChildren();
  });

  const showPrompt = () => {
    const prompt = template.selectedOptions[0].dataset.prompt;
    value.hidden = !prompt;
    value.placeholder = prompt;
    value.setAttribute("aria-label", prompt);
    value.value = "";
    value.setCustomValidity("");
  };
  template.addEventListener("change", showPrompt);
  showPrompt();

  // A template that was filled in but not added would otherwise be lost without notice.
  value.addEventListener("input", () => {
    value.setCustomValidity(value.value ? "Select “Add statement”, or clear this field." : "");
  });

  // Enter would otherwise save the policy without the new statement.
  value.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    add.click();
  });

  add.addEventListener("click", async () => {
    if (text.readOnly) return;
    text.readOnly = true;
    Rucket.clearErrors(editor);
    const json = { policy: text.value, template: template.value, value: value.value };
    try {
      const response = await Rucket.fetch(editor.dataset.policyEditor, { method: "POST", json });
      text.value = response.policy;
      showPrompt();
      text.rows = Math.max(text.rows, 18);
      text.scrollTop = text.scrollHeight;
      text.dispatchEvent(new Event("input"));
    } catch (error) {
      Rucket.showFieldError(value, error.message);
    } finally {
      text.readOnly = false;
    }
  });
});

Rucket.ready("[data-simulator]", (form) => {
  form.addEventListener("input", () => form.querySelector("[data-result]").replaceChildren());
});

// The browser's back button must not show a secret again.
Rucket.ready("[data-secret]", (secret) => {
  window.scrollTo(0, 0);
  window.addEventListener("pagehide", () => {
    secret.textContent = "The secret key is no longer shown. Reload the page to continue.";
  });
});
