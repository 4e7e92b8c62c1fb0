"""Shortens a failing sequence by delta debugging."""

from collections.abc import Callable


def shrink(steps: list[str], fails: Callable[[list[str]], bool], has_time: Callable[[], bool]) -> list[str]:
    """Returns `steps`, or a subsequence that was seen to fail. With enough time, no single step of it can be omitted."""
    passed: set[tuple[str, ...]] = set()
    size = len(steps)
    while size:
        before, start = len(steps), 0
        while start < len(steps):
            candidate = steps[:start] + steps[start + size :]
            if tuple(candidate) not in passed:
                if not has_time():
                    return steps
                if fails(candidate):
                    steps = candidate
                    continue
                passed.add(tuple(candidate))
            start += size
        size = (size + 1) // 2 if size > 1 else int(len(steps) < before)
    return steps
