"""Chooses the directories from which Patroni's modules are loaded, and explains an import that fails.

pgha starts Python without the module site, so the path has only the standard library until select_path extends it. This file imports
no other module of pgha, because pgha also passes its text to python -c.
"""
import glob
import importlib.util
import os
import shlex
import site
import sys
from types import ModuleType, TracebackType
from typing import Optional

DISTRIBUTION_DIR = '/usr/lib/python3/dist-packages'
# patroni.ImportFailed has the same value.
IMPORT_FAILED = 69
# Patroni's modules import the rest. This order avoids a circular import.
REQUIRED = ('patroni.version', 'patroni.postgresql', 'patroni.ha', 'patroni.api', 'patroni.dcs.etcd3', 'patroni.__main__', 'yaml')
# The packages that are not named after their module.
APT_NAMES = {'patroni': 'patroni', 'dns': 'python3-dnspython'}
PIP_NAMES = {'etcd': 'python-etcd', 'dns': 'dnspython', 'yaml': 'PyYAML', 'dateutil': 'python-dateutil', 'psycopg2': 'psycopg2-binary'}


def is_virtual_environment() -> bool:
    directory = os.path.dirname(sys.executable)
    return any(os.path.isfile(os.path.join(d, 'pyvenv.cfg')) for d in (directory, os.path.dirname(directory)))


def uses_distribution() -> bool:
    """Reports whether the distribution's packages have Patroni and its etcd client, and pip has installed no other Patroni."""
    directories = site.getsitepackages()
    if is_virtual_environment() or DISTRIBUTION_DIR not in directories:
        return False
    if any(glob.glob(d + '/patroni[-.]*[.-]info') or glob.glob(d + '/patroni[-.]*egg*') for d in directories if d != DISTRIBUTION_DIR):
        return False
    return all(os.path.isdir(os.path.join(DISTRIBUTION_DIR, name)) for name in ('patroni', 'etcd', 'idna'))


def select_path() -> None:
    """Gives the distribution's Patroni only the distribution's modules. Any other Patroni gets Python's usual path."""
    if not sys.flags.no_site:
        return
    if not uses_distribution():
        site.main()
        return
    site.addsitedir(DISTRIBUTION_DIR)
    site.execsitecustomize()


def print_location() -> None:
    """Prints Patroni's directory or an empty line, and then each directory in which a change could lead to another Patroni."""
    spec = importlib.util.find_spec('patroni')
    locations = spec.submodule_search_locations if spec else None
    print(next(iter(locations or ()), ''), *sys.path, *site.getsitepackages(), sep='\n')


def is_standard(module: str) -> bool:
    return module.split('.')[0] in sys.stdlib_module_names


def loaded_file(module: str) -> str:
    loaded = sys.modules.get(module)
    return str(getattr(loaded, '__file__', None) or next(iter(getattr(loaded, '__path__', ())), ''))


def innermost_file(trace: Optional[TracebackType]) -> str:
    """Returns the last file in a traceback that is not part of Python."""
    file = ''
    while trace:
        module = trace.tb_frame.f_globals.get('__name__', '')
        if not is_standard(module) and module != __name__:
            file = trace.tb_frame.f_code.co_filename
        trace = trace.tb_next
    return file


def top_level_path(file: str) -> str:
    """Returns the entry of a directory on the module path that is the file or contains it."""
    directory = max((d for d in sys.path if file.startswith(d + '/')), key=len, default=os.path.dirname(file))
    return os.path.join(directory, os.path.relpath(file, directory).split('/')[0])


def find_faulty_file(error: BaseException) -> str:
    """Returns the file that caused an error, or '' if a module is not installed."""
    if isinstance(error, ImportError) and error.name and not is_standard(error.name):
        parent = error.name.rpartition('.')[0]
        file = error.path or loaded_file(error.name) or loaded_file(parent)
        if file or not parent:
            return file
    # A module may also fail to open a file that is no module, such as /dev/null. That one must not be moved away.
    if isinstance(error, (SyntaxError, PermissionError)) and any(str(error.filename).startswith(d + '/') for d in sys.path if d):
        return str(error.filename)
    owner = getattr(error, 'obj', None)  # of an AttributeError
    if isinstance(owner, ModuleType) and not is_standard(owner.__name__) and loaded_file(owner.__name__):
        return loaded_file(owner.__name__)
    return innermost_file(error.__traceback__)


def find_first_cause(error: BaseException) -> BaseException:
    """Returns the earliest error of a module that is installed, or else the earliest error. Patroni tries psycopg after psycopg2
    has failed, and the absence of the alternative explains nothing."""
    chain = [error]
    while chain[0].__context__:
        chain.insert(0, chain[0].__context__)
    return next((e for e in chain if find_faulty_file(e)), chain[0])


def pip_command(requirement: str) -> list[str]:
    is_protected = not is_virtual_environment() and os.path.exists(os.path.join(os.path.dirname(os.__file__), 'EXTERNALLY-MANAGED'))
    return [sys.executable, '-m', 'pip', 'install', '--force-reinstall', *['--break-system-packages'] * is_protected, requirement]


def apt_command(package: str) -> list[str]:
    return ['apt-get', 'install', '--reinstall', '-y', package]


def find_repair(module: str, file: str, reason: str) -> list[str]:
    """Returns the command that installs a module again, or that moves it away if it belongs to no package. There is none for an intact
    package of the distribution, whose failure has another cause."""
    # Only a failure pays for these imports.
    import subprocess
    from importlib import metadata

    if not file and DISTRIBUTION_DIR not in sys.path:
        return pip_command(PIP_NAMES.get(module, module))
    if not file:
        return apt_command(APT_NAMES.get(module, 'python3-' + module))
    top = top_level_path(file)
    directory = os.path.dirname(top)
    if directory.startswith('/usr/lib/'):  # also the standard library
        owner = subprocess.run(['dpkg-query', '--search', top], capture_output=True, text=True).stdout
        if owner:
            name = owner.split(':')[0].split(',')[0]
            changes = subprocess.run(['dpkg', '--verify', name], capture_output=True, text=True).stdout
            return apt_command(name) if ' /usr/lib/' in changes or 'marshal' in reason else []  # dpkg does not verify compiled files
    for package in metadata.distributions(path=[directory]):
        if any(line.startswith((module + '/', module + '.')) for line in (package.read_text('RECORD') or '').splitlines()):
            name = package.metadata['Name']
            return pip_command(f'{name}=={package.version}' if module == 'patroni' else name)
    return ['mv', '--backup=numbered', '-T', top, top + '.disabled']


def require_imports() -> None:
    """Imports what Patroni needs, or exits with one line that names the module at fault and ends with any command."""
    for name in REQUIRED:
        try:
            importlib.import_module(name)
        except Exception as last:
            error = find_first_cause(last)
            file = find_faulty_file(error)
            module = (os.path.basename(top_level_path(file)) if file else getattr(error, 'name', None) or name).split('.')[0]
            reason = ' '.join(str(error).replace(f' ({file})', '').split())[:160] or type(error).__name__
            problem = f'cannot import the Python module {module} from {file} ({reason})' if file else f'lacks the Python module {module}'
            command = shlex.join(find_repair(module, file, reason))
            sys.stderr.write(f'pgha: Patroni {problem}; run: {command}\n' if command else f'pgha: Patroni {problem}\n')
            sys.exit(IMPORT_FAILED)
