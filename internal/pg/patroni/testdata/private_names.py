"""Finds the private names in the code that each patch can reach. Argument: the launcher's directory."""
import ast
import functools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import launcher
import patroni.version

TOP = Path(sys.argv[1])
# Attributes of pgha's own classes, and those that patches add to Patroni's objects.
OWN = {
    'launcher': {'_original', '_places', '_proof_needed', '_standby_names_kept', '_wanted_slots'},
    'pgha_clock': {'_booted', '_original'},
    'pgha_keepalive': {'_closed_listener', '_lock', '_open'},
}
TREES = {path.stem: ast.parse(path.read_text()) for path in [TOP / 'launcher.py', *TOP.glob('pgha_*.py')]}
VERSION = launcher.version_of(patroni.version.__version__)
APPLIED = [patch for patch in launcher.PATCHES if not patch.before or VERSION < patch.before]
UNUSED = {'_get_permanent_slots'} if VERSION < (3, 2, 0) else set()


def private_names(module, tree):
    """A string counts too, because it may be an argument of getattr."""
    fields = {ast.Attribute: 'attr', ast.Constant: 'value', ast.alias: 'name'}
    words = {str(getattr(node, fields[type(node)])) for node in ast.walk(tree) if type(node) in fields}
    return {word for word in words if re.fullmatch(r'_[A-Za-z]\w*', word)} - OWN.get(module, set()) - UNUSED


@functools.cache
def imports(module):
    """Maps each imported name to its module, and to its name there."""
    nodes = [node for node in ast.walk(TREES[module]) if isinstance(node, (ast.Import, ast.ImportFrom))]
    return {alias.asname or alias.name: (getattr(node, 'module', alias.name), alias.name) for node in nodes for alias in node.names}


def reach(module, name, found):
    """Adds a definition to found, with its private names, and then all definitions that it mentions."""
    for definition in TREES[module].body if module in TREES else []:
        if getattr(definition, 'name', None) != name or definition in found:
            continue
        found[definition] = private_names(module, definition)
        for node in ast.walk(definition):
            if isinstance(node, ast.Name):
                reach(*imports(module).get(node.id, (module, node.id)), found)
            elif isinstance(node, ast.Attribute) and getattr(node.value, 'id', None) in imports(module):
                reach(imports(module)[node.value.id][0], node.attr, found)
    return found


def reachable(patch):
    module, _, function = patch.name.rpartition('.')
    return reach(module or 'launcher', function, {})


def names_of(patch):
    return set().union(*reachable(patch).values())


def compare_declarations():
    reached = {definition for patch in launcher.PATCHES for definition in reachable(patch)}
    for module, tree in TREES.items():
        for statement in tree.body:
            assert statement in reached or not private_names(module, statement), f'no patch leads to {module}:{statement.lineno}'
    replaced = set()
    launcher.require_fit = lambda owner, name, value: replaced.add(name)
    for patch in APPLIED:
        replaced.clear()
        launcher.apply_patch(patch)
        used, declared = names_of(patch), set(re.findall(r'\.(_\w+)', patch.uses))
        assert used <= declared | replaced, f'add {used - declared - replaced} to the uses of {patch.name}, or to OWN'
        assert declared <= used, f'{patch.name} does not use {declared - used}'


def rename(*names):
    """Renames each name in a copy of Patroni. The launcher must refuse that copy exactly if a required patch uses the name."""
    copy = shutil.copytree(Path(patroni.__file__).parent, TOP / 'patroni')
    sources = {path: path.read_bytes() for path in copy.rglob('*.py')}
    users = {patch: names_of(patch) for patch in APPLIED}
    for name in names or sorted(set().union(*users.values())):
        changed = {path: text for path, text in sources.items() if name.encode() in text}
        for path, text in changed.items():
            path.write_bytes(re.sub(rb'\b%s\b' % name.encode(), rb'\g<0>_renamed', text))
        done = subprocess.run([sys.executable, '-B', TOP / 'launcher.py', '--version'], capture_output=True, text=True)
        is_required = any(name in used and not patch.drawback for patch, used in users.items())
        assert done.returncode == (os.EX_SOFTWARE if is_required else 0) and name in done.stderr, (name, done)
        for path, text in changed.items():
            path.write_bytes(text)
