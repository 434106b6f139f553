"""Runs the launcher up to the start of Patroni, and records which patches replace which of Patroni's attributes."""
import inspect
import json
from pathlib import Path
from typing import Any

import launcher
import patroni.__main__
import patroni.version


def full_name(owner: Any, name: str) -> str:
    """Names an attribute of a module or a class."""
    if inspect.ismodule(owner):
        return f'{owner.__name__}.{name}'
    return f'{owner.__module__}.{owner.__qualname__}.{name}'


def replaced_since(before: dict[Any, dict[str, Any]]) -> list[str]:
    """Returns the attributes that were set since an earlier call of launcher.patroni_attributes."""
    replaced = []
    for owner, old in before.items():
        for name, value in vars(owner).items():
            if name in old:
                is_replaced = value is not old[name]
            else:  # Python itself adds submodules, and caches such as __slotnames__
                is_replaced = not inspect.ismodule(value) and not name.startswith('__')
            if is_replaced:
                replaced.append(full_name(owner, name))
    return replaced


def write_observation(path: str) -> None:
    """Writes the JSON form of the Go type patchObservation."""
    patches_by_attribute: dict[str, list[str]] = {}
    apply_patch = launcher.apply_patch

    def apply_and_record(patch: launcher.Patch) -> None:
        before = launcher.patroni_attributes()
        apply_patch(patch)
        for attribute in replaced_since(before):
            patches_by_attribute.setdefault(attribute, []).append(patch.name)

    launcher.apply_patch = apply_and_record
    patroni.__main__.main = lambda: None  # do not start Patroni
    launcher.main()
    Path(path).write_text(json.dumps({
        'Version': patroni.version.__version__,
        'AllPatches': [patch.name for patch in launcher.PATCHES],
        'Order': patches_by_attribute,
    }))
