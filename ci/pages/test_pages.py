"""Opens the harness's pages in Chromium, at the width of a desktop and of a phone.

usage: HARNESS=target/debug/harness python3 ci/pages/test_pages.py
It needs `chromium` on PATH and the package `playwright`. KEEP_PAGES=DIR keeps the pages there.
"""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

HERE = Path(__file__).resolve().parent
# 37 faults, which overlap or are skipped. A message is lost.
DENSE_HISTORY = HERE / "../../checker/tests/trials/causes/seeded-no-truncate.jsonl.zst"
HARNESS = str(Path(os.environ.get("HARNESS", "target/debug/harness")).resolve())
WIDTHS = (1280, 400)
SCREEN = 800
OFFLINE = ["--disable-background-networking", "--disable-component-update", "--disable-quic"]
# What the buttons change at once: the theme, the zoom and the search.
STATE = "() => [$('theme-word').textContent, location.hash, $('found')?.textContent].join()"


def harness(folder, line, code):
    command = [HARNESS, *line.split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == code, f"harness {line}: {done.stdout}{done.stderr}"


def write_pages(folder):
    """Returns the path of each page, by name."""
    (folder / "dense").mkdir()
    shutil.copy(DENSE_HISTORY, folder / "dense/history.jsonl.zst")
    (folder / "dense/run.json").write_text('{"command": "harness replay dense"}')
    harness(folder, "--runtime sim --nemesis partition --time 20 --seed 1 --out valid", 0)
    harness(folder, "report dense", 0)
    hunt = "hunt --runtime sim --seeded-bug hw-sync-5s --runs 1 --no-shrink"
    for night in (1, 2, 3):
        harness(folder, f"{hunt} --seed {night} --out nights/{night}", 1)
        for record in (folder / "nights" / str(night)).glob("series/*.jsonl"):
            dated = re.sub(r'"started":"[\d-]+', f'"started":"2020-01-0{night}', record.read_text())
            record.write_text(dated)
    small = "--runtime sim --seeded-bug hw-is-leo --nemesis partition --members 0 --time 10 --messages 100"
    harness(folder, f"{small} --seed 1 --out nights/4", 1)
    harness(folder, "shrink nights/4/latest --for 60s", 0)
    harness(folder, "index nights", 1)
    return {
        "valid": folder / "valid/latest/report.html",
        "dense": folder / "dense/report.html",
        "shrunk": (folder / "nights/4/latest").resolve() / "shrunk/report.html",
        "failed": (folder / "nights/4/latest").resolve() / "report.html",
        "index": folder / "nights/index.html",
    }


class Pages(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        scratch = cls.enterClassContext(tempfile.TemporaryDirectory())
        folder = Path(os.environ.get("KEEP_PAGES", scratch))
        folder.mkdir(exist_ok=True)
        cls.pages = write_pages(folder)
        playwright = cls.enterClassContext(sync_playwright())
        chromium = shutil.which("chromium")
        assert chromium, "install chromium, and put it on PATH"
        # Chromium cannot use its sandbox as root.
        cls.browser = playwright.chromium.launch(
            executable_path=chromium, args=OFFLINE, chromium_sandbox=os.geteuid() != 0
        )

    def open(self, name, width=WIDTHS[0]):
        """Any error of the page's script fails the test."""
        page = self.browser.new_page(viewport={"width": width, "height": SCREEN})
        errors = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda said: errors.extend([said.text] if said.type == "error" else []))
        self.addCleanup(self.assertEqual, errors, [])
        self.addCleanup(page.close)
        page.goto(self.pages[name].as_uri())
        return page

    def test_no_label_is_clipped_or_overprinted(self):
        for name in self.pages:
            for width in WIDTHS:
                with self.subTest(name=name, width=width):
                    problems = self.open(name, width).evaluate((HERE / "layout.js").read_text())
                    self.assertEqual(problems, [])

    def test_the_first_screen_of_a_failure_answers_the_first_questions(self):
        page = self.open("dense")
        for words in ("offset 38", "Fault 4 (leader election)", "did not truncate"):
            expect(page.locator("#verdict .brief")).to_contain_text(words)
        expect(page.locator("#replay")).to_be_in_viewport(ratio=1)
        expect(page.locator("#verdict .replicas tbody tr")).to_have_count(3)

    def test_skipped_faults_are_folded_away_and_the_suspects_have_numbers(self):
        page = self.open("dense")
        expect(page.locator("#availability summary")).to_contain_text("Skipped faults")
        expect(page.locator("#availability table")).not_to_contain_text("never")
        for chart in ("faults", "rate", "leaders"):
            labels = page.locator(f"#c-{chart} text.f-alarm").all_text_contents()
            self.assertTrue(any(re.search(r"(#|fault )4\b", label) for label in labels), labels)

    def test_every_button_does_something(self):
        for name in self.pages:
            for width in WIDTHS:
                page = self.open(name, width)
                if name != "index":
                    page.locator("#find").fill("1")
                for button in page.locator("button:visible:not(.copy)").element_handles():
                    with self.subTest(name=name, width=width, button=button.text_content()):
                        if name != "index":
                            page.evaluate("() => { const [, end] = timeline.view(); timeline.show(end / 4, end / 2); }")
                        before = page.evaluate(STATE)
                        button.click()
                        self.assertNotEqual(page.evaluate(STATE), before)
                for button in page.locator("button.copy:visible").all():
                    button.click()
                    expect(button).to_have_text("Copied")

    def test_the_numbers_of_a_chart_can_be_saved(self):
        page = self.open("valid")
        page.locator("#fig-rate summary").click()
        with page.expect_download() as download:
            page.locator("#fig-rate button").click()
        self.assertRegex(download.value.path().read_text(), "^seconds,acknowledged")

    def test_every_link_leads_to_its_target(self):
        for name in ("index", "shrunk"):
            page = self.open(name)
            for address in set(page.eval_on_selector_all("a", "all => all.map((a) => a.href)")):
                path, _, anchor = address.removeprefix("file://").partition("#")
                text = Path(path).read_text()
                self.assertTrue(not anchor or f'id="{anchor}"' in text, address)

    def test_a_new_bug_is_a_sentence_that_leads_to_its_incident(self):
        page = self.open("index")
        link = page.locator(".news a").first
        expect(link).to_be_in_viewport()
        sentence = link.text_content()
        link.click()
        expect(page.locator(":target").locator("..")).to_contain_text(sentence, ignore_case=True)

    def test_the_index_filters_its_runs(self):
        for width in WIDTHS:
            page = self.open("index", width)
            page.locator("#filter").fill("2020-01-02")
            expect(page.locator("#filtered")).to_have_text("1 run")
            expect(page.locator("#runs tbody tr:visible")).to_have_count(1)

    def test_the_explorer_knows_the_names_that_the_page_prints(self):
        # Only the requests of a run have the names of their senders.
        for name, known in (("failed", "producer-0"), ("dense", "consumer 22")):
            page = self.open(name)
            page.locator("#explorer").scroll_into_view_if_needed()
            page.evaluate("() => timeline.show(0, 19e9)")
            for client, expected in (("nobody", "0"), (known, r"[1-9]\d*")):
                page.locator("#client").fill(client)
                in_view = re.compile(f"^{expected} operations? in view")
                expect(page.locator("#in-view")).to_have_text(in_view)
        counts = []
        page.locator("#find").fill("40")
        for partition in ("1", "partition 1"):
            page.locator("#find-key").fill(partition)
            page.locator("#find-go").click()
            expect(page.locator("#found")).to_have_text(re.compile(r"^Found [1-9]"))
            counts.append(page.locator("#found").text_content())
        self.assertEqual(counts[0], counts[1])

    def test_back_returns_to_where_the_reader_was(self):
        page = self.open("dense")
        page.evaluate("() => timeline.show(10e9, 20e9)")
        link = page.locator(".story[open] a[href^='#op-']").first
        link.click()
        expect(link).not_to_be_in_viewport()
        page.go_back()
        expect(link).to_be_in_viewport()
        self.assertEqual(page.evaluate("() => timeline.view()"), [10e9, 20e9])

        page.locator("#find").fill("40")
        page.locator("#find-go").click()
        hit = page.locator("#hits button.num").first
        hit.click()
        self.assertNotEqual(page.evaluate("() => timeline.view()"), [10e9, 20e9])
        page.go_back()
        expect(hit).to_be_in_viewport()
        self.assertEqual(page.evaluate("() => timeline.view()"), [10e9, 20e9])


if __name__ == "__main__":
    unittest.main()
