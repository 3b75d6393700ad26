// The behaviour of the bucket settings forms.
"use strict";

// Hides fields that apply only if a select has a value. Disabled fields are not submitted.
Rucket.ready("[data-shown-with]", (section) => {
  const select = section.closest("form").elements[section.dataset.shownWith];
  const update = () => {
    section.hidden = !select.value;
    for (const field of section.querySelectorAll("input, select")) field.disabled = !select.value;
  };
  select.addEventListener("change", update);
  update();
});

Rucket.ready("[data-tags]", (form) => {
  const rows = form.querySelector(".tag-rows");
  const add = form.querySelector("[data-add-tag]");
  add.addEventListener("click", () => {
    rows.append(form.querySelector("template").content.cloneNode(true));
    rows.lastElementChild.querySelector("input").focus();
  });
  rows.addEventListener("click", (event) => {
    if (!event.target.closest("[data-remove-tag]")) return;
    event.target.closest(".tag-row").remove();
    add.focus();
  });
});

Rucket.ready("[data-example]", (button) => {
  button.addEventListener("click", async () => {
    const editor = button.form.elements.document;
    const question = { title: "Replace your text?", text: "The example replaces the text in the editor.", label: "Replace" };
    if (editor.value.trim() && !(await Rucket.confirm(question))) return;
    editor.value = button.dataset.example;
    editor.focus();
  });
});
