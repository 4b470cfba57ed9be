"""An mdBook preprocessor that makes the manual's links to the rest of the repository work in the site.

The README becomes the front page, and the changelog follows it. Every other file or directory outside sim/docs that
a page links to becomes a page under `repository/`, and so does whatever that links to. A broken link stays as it is,
for the link checker to report.
"""

import base64
import json
import mimetypes
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "sim/docs"
README = ROOT / "README.md"
CHANGELOG = ROOT / "CHANGELOG.md"
# Code blocks match first, so that they are left alone.
LINK = re.compile(r"(?ms:^```.*?^```)|(?P<label>!?\[[^\[\]]*\])\((?P<path>[^):#\s]+)(?P<anchor>#[^)]*)?\)")

Chapter = dict[str, Any]


def site_path(source: Path) -> Path:
    if source == README:
        return Path("index.md")
    if source == CHANGELOG:
        return Path("changelog.md")
    if source.is_relative_to(DOCS):
        return source.relative_to(DOCS)
    return Path("repository", str(source.relative_to(ROOT)).removesuffix(".md") + ".md")


def data_url(image: Path) -> str:
    return f"data:{mimetypes.guess_type(image)[0]};base64,{base64.b64encode(image.read_bytes()).decode()}"


def rewrite_links(source: Path, text: str, linked: list[Path]) -> str:
    """Returns `text` with the links of the site, and appends new targets outside the manual to `linked`."""

    def rewrite(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (source.parent / link["path"]).resolve()
        if target in (DOCS, DOCS / "SUMMARY.md"):
            target = README
        if not target.exists():
            return link[0]
        if not target.is_relative_to(DOCS):
            if link["label"].startswith("!"):
                return f"{link['label']}({data_url(target)})"
            if target not in (README, CHANGELOG) and target not in linked:
                linked.append(target)
        return f"{link['label']}({os.path.relpath(site_path(target), site_path(source).parent)}{link['anchor'] or ''})"

    return LINK.sub(rewrite, text)


def render(source: Path, linked: list[Path]) -> str:
    if source.suffix == ".md":
        return rewrite_links(source, source.read_text(), linked)
    if source.is_dir():
        body = "\n".join(f"- `{entry.name}`" for entry in sorted(source.iterdir()))
    elif source.suffix in (".svg", ".png"):
        body = f"![{source.name}]({data_url(source)})"
    else:
        body = f"`````{source.suffix[1:]}\n{source.read_text()}\n`````"
    return f"# `{source.relative_to(ROOT)}`\n\n{body}\n"


def new_item(name: str, path: Path, content: str) -> dict[str, Chapter]:
    paths = {"path": str(path), "source_path": str(path)}
    return {"Chapter": {"name": name, "content": content, "number": None, "sub_items": [], "parent_names": [], **paths}}


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def add_linked_files(items: list[Any]) -> None:
    listed = {DOCS / chapter["path"] for chapter in chapters(items)}
    if unlisted := set(DOCS.rglob("*.md")) - listed - {DOCS / "SUMMARY.md"}:
        sys.exit(f"SUMMARY.md lacks {', '.join(sorted(str(site_path(page)) for page in unlisted))}")

    linked: list[Path] = []
    for chapter in chapters(items):
        chapter["content"] = rewrite_links(DOCS / chapter["path"], chapter["content"], linked)
    items.insert(0, new_item("Wavetank", site_path(README), render(README, linked)))
    items.insert(1, new_item("Changelog", site_path(CHANGELOG), render(CHANGELOG, linked)))

    # `linked` grows during this loop.
    files = [new_item(str(source.relative_to(ROOT)), site_path(source), render(source, linked)) for source in linked]
    files.sort(key=lambda item: item["Chapter"]["name"])
    index = "".join(f"- [`{file['name']}`](../{file['path']})\n" for file in chapters(files))
    parent = new_item("Linked files", Path("repository/index.md"), f"# Linked files\n\n{index}")
    # The sidebar nests and folds chapters by their numbers.
    parent["Chapter"].update(number=[len(items)], sub_items=files)
    for position, file in enumerate(chapters(files), start=1):
        file["number"] = [len(items), position]
    items += ["Separator", parent]


def main() -> None:
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin)
    add_linked_files(book["items"])
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
