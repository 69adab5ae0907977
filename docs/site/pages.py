"""A hook for MkDocs, which would otherwise read the pages of only one folder.

`make site` runs MkDocs at the top of the sources, and lists all pages in $MARKDOWN.
"""

import logging
import os
import re
from pathlib import Path

from mkdocs.structure.files import File, Files

# The path in "[text](PATH#anchor)" or in "[name]: PATH".
LINK = re.compile(r"\](?:\(|: )([\w.][^\s)#]*)")
# A line of text that begins with a list marker. On GitHub, it would begin a list item.
STRAY_ITEM = re.compile(r"^ *(?:[-*+]|\d{1,2}\.) .*", re.MULTILINE)

log = logging.getLogger("mkdocs.hooks.pages")


def linked_files(page):
    """Yield the files that a page links to. MkDocs reports the links to missing ones."""
    for target in LINK.findall(page.read_text(encoding="utf-8")):
        path = os.path.normpath(page.parent / target)
        if os.path.isfile(path) and not path.startswith("../"):
            yield Path(path)


def on_page_markdown(markdown, **_):
    """Unescape "|" in code spans: a table needs that escape on GitHub, but MkDocs would print it."""
    return re.sub(r"`[^`\n]+`", lambda span: span[0].replace(r"\|", "|"), markdown)


def report_stray_items(html, page):
    """Warn, and so fail the build, if a list item has become part of the text before it."""
    for line in STRAY_ITEM.findall(re.sub(r"(?s)<pre\b.*?</pre>", "", html)):
        log.warning("%s: this list item needs a blank line before it: %s", page.file.src_uri, line)


def on_page_content(html, page, **_):
    """Check the lists, and mark the flags in code spans, so that style.css does not break them."""
    report_stray_items(html, page)

    def mark_flags(span):
        return re.sub(r"--[a-z][\w-]*", r'<span class="flag">\g<0></span>', span[0])

    return re.sub(r"<code>[^<\n]+</code>", mark_flags, html)


def on_files(files, config):
    """Return the files of the site: the theme, the pages, and what they link to."""
    site = Files(file for file in files if file.src_dir != config.docs_dir)
    pages = {Path(name) for name in os.environ["MARKDOWN"].split()}
    for path in sorted(pages.union(*map(linked_files, pages))):
        file = File(str(path), os.getcwd(), config.site_dir, config.use_directory_urls)
        if path.suffix not in (".md", ".png", ".svg"):
            file.dest_uri += ".txt"  # A browser then shows the source instead of saving it.
        site.append(file)
    for path in config.extra_css:
        site.append(File(path, os.getcwd(), config.site_dir, config.use_directory_urls))
    return site
