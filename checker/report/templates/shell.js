"use strict";
// What every page has. The scripts of a page follow this one, and share its three names.
const root = document.documentElement;
const $ = (id) => document.getElementById(id);
const say = (text) => { $("live").textContent = text; };
(() => {
  root.classList.add("scripted");

  // Theme: as the system, dark, light.
  const themes = ["auto", "dark", "light"];
  const store = { get() { try { return localStorage.getItem("theme"); } catch { return null; } },
    set(value) { try { localStorage.setItem("theme", value); } catch { /* a page from disk may be refused */ } } };
  const setTheme = (theme) => {
    if (theme === "auto") root.removeAttribute("data-theme"); else root.dataset.theme = theme;
    $("theme-word").textContent = theme;
    $("theme").setAttribute("aria-label", "Theme: " + theme);
    store.set(theme);
  };
  setTheme(themes.includes(store.get()) ? store.get() : "auto");
  $("theme").onclick = () => setTheme(themes[(themes.indexOf($("theme-word").textContent) + 1) % 3]);

  // Copy buttons.
  for (const button of document.querySelectorAll("button.copy")) {
    button.onclick = async () => {
      const source = $(button.dataset.copy);
      try { await navigator.clipboard.writeText(source.textContent); } catch {
        const range = document.createRange();
        range.selectNodeContents(source);
        getSelection().removeAllRanges();
        getSelection().addRange(range);
        document.execCommand("copy");
      }
      button.textContent = "Copied";
      say("Copied");
      setTimeout(() => { button.textContent = "Copy"; }, 1500);
    };
  }
})();
