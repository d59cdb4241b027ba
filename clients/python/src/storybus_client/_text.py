"""Text as editors and Windows programs save it."""

import codecs


def decode(data: bytes) -> str:
    """UTF-8 or UTF-16, without a byte-order mark. Raises UnicodeDecodeError for anything else."""
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig")
