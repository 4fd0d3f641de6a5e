"""Builds the book from the pages that docs/README.md lists. `build` runs this script.

mdBook wants one folder that has only the book's pages, so they are copied to their own paths in a
temporary folder. Every other file that they link to is put into the finished book.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from dead_links import dead_links

HERE = Path(__file__).parent
INDEX = Path("docs/README.md")
CHAPTER = re.compile(r"( *)\* \[([^]]+)\]\(([^)#]+)\)")
LINK = re.compile(r"\]\(([^):\s]+)\)")
CODE_OR_LINK = re.compile(rf"(?ms)^ *```.*?^ *```$|{LINK.pattern}")
LEFTOVERS = shutil.ignore_patterns("__pycache__", "node_modules")


def resolve(page: Path, link: str) -> tuple[Path, str]:
    """Returns a link's file, as a path from the repository's root, and its anchor."""
    file, _, anchor = link.partition("#")
    path = Path(os.path.normpath(page.parent / file)) if file else page
    if not path.exists() or ".." in path.parts:
        sys.exit(f"error: {page} links to {link}, which is not in the repository")
    return path, anchor


def contents() -> tuple[str, list[Path]]:
    """Returns mdBook's SUMMARY.md and its pages. Each list of the index is a part of the book."""
    lines = ["[Introduction](README.md)", f"[Contents]({INDEX})"]
    pages = [Path("README.md"), INDEX]
    for section in INDEX.read_text().split("\n## ")[1:]:
        title, *body = section.splitlines()
        chapters = [found.groups() for found in map(CHAPTER.match, body) if found]
        if chapters:
            lines += ["", f"# {title}", ""]
        for indent, name, link in chapters:
            page, _ = resolve(INDEX, link)
            pages.append(page)
            lines.append(f"{indent}* [{name}]({page})")
    linked = linked_pages(pages)
    if linked:
        # Below a chapter without a page, the many drafts of bug reports are folded away.
        lines += ["", "# Appendix", "", "* [Notes beside the code]()"]
    for page in linked:
        lines.append(f"  * [{page.read_text().splitlines()[0].lstrip('# ')}]({page})")
    return "\n".join(lines) + "\n", pages + linked


def linked_pages(listed: list[Path]) -> list[Path]:
    """Returns the further pages outside of docs/ that a reader can reach from the listed ones."""
    pages = list(listed)
    for page in pages:
        for link in filter(None, CODE_OR_LINK.findall(page.read_text())):
            target, _ = resolve(page, link)
            if target.suffix == ".md" and target not in pages and not target.is_relative_to("docs"):
                pages.append(target)
    return pages[len(listed) :]


def name_in_book(file: Path) -> Path:
    """A browser shows a .txt file, whereas it would offer to save a script or a target file."""
    if file.is_dir() or b"\0" in file.read_bytes():
        return file
    return file.with_name(file.name + ".txt")


def with_links_for_book(page: Path, pages: list[Path], attachments: set[Path]) -> str:
    def rewrite(found: re.Match[str]) -> str:
        if not found[1] or found[1].startswith("#"):
            return found[0]
        target, anchor = resolve(page, found[1])
        if target not in pages:
            attachments.add(target)
            target = name_in_book(target)
        link = os.path.relpath(target, page.parent)
        return f"]({link}#{anchor})" if anchor else f"]({link})"

    return CODE_OR_LINK.sub(rewrite, page.read_text())


def render(work: Path) -> Path:
    summary, pages = contents()
    for page in sorted(Path("docs").rglob("*.md")):
        if page not in pages:
            sys.exit(f"error: {page} is missing from the book; add it to a list in {INDEX}")
    attachments: set[Path] = set()
    for page in pages:
        copy = work / "src" / page
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(with_links_for_book(page, pages, attachments))
    (work / "src/SUMMARY.md").write_text(summary)
    for name in ("book.toml", "book.css"):
        shutil.copy(HERE / name, work)

    # mdBook only warns of text that it drops, such as a <word> that it takes for a tag.
    environment = os.environ | {"MDBOOK_LOG": "warn"}
    command = ["mdbook", "build", str(work)]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if result.returncode != 0 or result.stderr:
        sys.exit(f"error: mdBook reports this:\n{result.stderr}")

    book = work / "book"
    for path in attachments:
        copy = book / name_in_book(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.is_dir():
            shutil.copytree(path, copy, ignore=LEFTOVERS, dirs_exist_ok=True)
        else:
            shutil.copyfile(path, copy)
    return book


def main() -> None:
    folder = Path(sys.argv[1])
    is_earlier_book = (folder / "toc.html").exists() and (folder / "docs/README.html").exists()
    if folder.exists() and not is_earlier_book and (folder.is_file() or any(folder.iterdir())):
        sys.exit(f"error: {folder} exists and is no book; name a new or an empty folder")
    with tempfile.TemporaryDirectory() as work:
        book = render(Path(work))
        if problems := dead_links(book):
            sys.exit("\n".join(f"error: {problem}" for problem in problems))
        if is_earlier_book:
            shutil.rmtree(folder)
        shutil.copytree(book, folder, dirs_exist_ok=True)
    print(folder / "index.html")


if __name__ == "__main__":
    main()
