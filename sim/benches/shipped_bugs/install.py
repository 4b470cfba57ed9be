#!/usr/bin/env python3
"""Installs a version of a program or library in target/shipped_bugs, and prints its prefix.

A version is one or more pins, separated by spaces. A pin without a source has the source of the pin before it.

    NAME=VERSION            conda-forge
    RELEASE:NAME=VERSION    a release of Debian, such as bookworm; `apt` is this machine's, and =VERSION is optional
    pip:NAME=VERSION        PyPI
    npm:NAME=VERSION        npm
    cargo:NAME=VERSION      crates.io; a direct or indirect dependency of the server, in the range that it allows

With a server, PREFIX/bin/server runs that server on the version. A server is one of servers/NAME.py, servers/NAME.js,
servers/NAME/Cargo.toml, servers/NAME/main.go and servers/NAME/main.c. The last names the static libraries that it takes
from Debian's packages in a line `// Libraries: FLAGS`.
"""

import argparse
import fcntl
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
SERVERS = HERE / "servers"
INSTALLS = HERE.parents[2] / "target/shipped_bugs"
# The old releases have no wheels for the latest Python.
PYTHON = Path("/usr/bin/python3").resolve()
GO_COMPILER = "go-nocgo"
# How a lock file names the default registry.
CRATES_IO = "registry+https://github.com/rust-lang/crates.io-index"


def run(*command: str | Path, cwd: str | Path | None = None, **variables: str) -> None:
    subprocess.run(command, check=True, cwd=cwd, env=os.environ | variables, stdout=sys.stderr)


def pins_by_source(version: str) -> dict[str, list[str]]:
    pins: dict[str, list[str]] = {}
    source = "conda"
    for pin in version.split():
        named_source, _, package = pin.rpartition(":")
        source = named_source or source
        pins.setdefault(source, []).append(package)
    return pins


def extract_debian_packages(release: str, packages: list[str], prefix: Path) -> None:
    """Takes the packages from this machine's Debian mirror, without changing the machine's package lists.

    Of their dependencies it takes only Go libraries.
    """
    if release == "apt":
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirror = subprocess.run(query, check=True, capture_output=True, text=True).stdout.split()[0]
    with tempfile.TemporaryDirectory() as work:
        keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
        Path(work, "sources.list").write_text(f"deb [signed-by={keyring}] {mirror} {release} main\n")
        Path(work, "lists").mkdir()
        options = {"Etc::SourceList": "sources.list", "Etc::SourceParts": "lists", "State::Lists": "lists", "Cache": ""}
        apt = ["apt-get", "-qq", *(f"-oDir::{name}={work}/{path}" for name, path in options.items())]
        run(*apt, "update")
        wanted = {package.partition("=")[0]: package + "*" * ("=" in package) for package in packages}
        if go_libraries := [pin for name, pin in wanted.items() if name.startswith("golang-")]:
            simulate = [*apt, "-oDir::State::status=/dev/null", "install", "--simulate", "--no-install-recommends"]
            plan = subprocess.run([*simulate, *go_libraries], check=True, stdout=subprocess.PIPE, text=True).stdout
            wanted = {name: name for name in re.findall(r"^Inst (golang-\S+-dev) ", plan, re.MULTILINE)} | wanted
        run(*apt, "download", *wanted.values(), cwd=work)
        for archive in Path(work).glob("*.deb"):
            run("dpkg-deb", "--extract", archive, prefix)
    if (prefix / "usr/bin").exists() and not (prefix / "bin").exists():
        (prefix / "bin").symlink_to("usr/bin")


def install_packages(source: str, packages: list[str], prefix: Path) -> None:
    match source:
        case "conda":
            run("micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix", prefix, *packages)
        case "pip":
            pip = [sys.executable, "-m", "pip", "--python", str(PYTHON), "--disable-pip-version-check", "install"]
            pins = [package.replace("=", "==") for package in packages]
            run(*pip, "--quiet", "--target", prefix / "site-packages", *pins, PIP_ROOT_USER_ACTION="ignore")
        case "npm":
            pins = [package.replace("=", "@") for package in packages]
            run("npm", "install", "--loglevel=error", "--no-audit", "--no-fund", "--prefix", prefix, *pins)
        case "cargo":
            pass  # Cargo downloads crates when it builds the server.
        case release:
            extract_debian_packages(release, packages, prefix)


def server_files(server: str) -> list[Path]:
    """Returns the server's files, followed by the shared modules that it needs."""
    for suffix in [".py", ".js"]:
        if (script := SERVERS / (server + suffix)).exists():
            return [script, *SERVERS.glob("resp" + suffix)]
    files = sorted(path for path in (SERVERS / server).glob("*") if path.is_file())
    if not files:
        sys.exit(f"error: there is no server `{server}` in {SERVERS}")
    code = "".join(file.read_text() for file in files)
    return files + [module for module in sorted(SERVERS.glob("*.rs")) if f'"../{module.name}"' in code]


def write_launcher(executable: Path, command: str) -> None:
    # The prefix has another path inside a simulation, so the launcher finds it from its own.
    executable.write_text(f'#!/bin/sh\nprefix=${{0%/*}}/..\n{command} "$@"\n')
    executable.chmod(0o755)


def build_rust_server(package: Path, crates: list[str], executable: Path) -> None:
    target = INSTALLS / "cargo"
    # The empty variables override the repository's .cargo/config.toml, which builds for madsim.
    variables = {"RUSTFLAGS": "", "RUSTC_WORKSPACE_WRAPPER": "", "CARGO_PROFILE_RELEASE_OPT_LEVEL": "1"}
    # Cargo prefers the versions in a lock file, and accepts them even if they are yanked.
    pins = [crate.split("=") for crate in crates]
    entries = [f'[[package]]\nname = "{name}"\nversion = "{number}"\nsource = "{CRATES_IO}"\n' for name, number in pins]
    (package / "Cargo.lock").write_text("\n".join(["version = 4\n", *entries]))
    run("cargo", "update", "--quiet", "--workspace", cwd=package, **variables)
    for name, number in pins:
        # This fails if the server cannot use the version.
        run("cargo", "update", "--quiet", name, "--precise", number, cwd=package, **variables)
    build = ["cargo", "install", "--quiet", "--locked", "--no-track", "--path", ".", "--target-dir", str(target)]
    with tempfile.TemporaryDirectory() as root, open(f"{target}.lock", "w") as lock:
        # All versions of a server are linked to the same path.
        fcntl.flock(lock, fcntl.LOCK_EX)
        run(*build, "--root", root, cwd=package, PATH=f"{os.environ['PATH']}:{root}/bin", **variables)
        shutil.move(next(Path(root, "bin").iterdir()), executable)


def build_c_server(source: Path, prefix: Path, executable: Path) -> None:
    libraries = " ".join(re.findall(r"^// Libraries: (.*)", source.read_text(), re.MULTILINE)).split()
    paths = [f"-I{prefix}/usr/include", f"-L{prefix}/usr/lib/x86_64-linux-gnu"]
    run("cc", "-O2", "-g", "-Wall", "-pthread", *paths, "-o", executable, source, *libraries)


def build_server(server: str, crates: list[str], prefix: Path) -> None:
    sources = prefix / "servers"
    for file in server_files(server):
        copy = sources / file.relative_to(SERVERS)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    executable = prefix / "bin/server"
    executable.parent.mkdir(exist_ok=True)
    if (sources / f"{server}.py").exists():
        # -P keeps the script's directory off the front of the path, where the script would shadow its library.
        path = 'PYTHONPATH="$prefix/site-packages:$prefix/servers"'
        write_launcher(executable, f'{path} exec {PYTHON} -S -P -B "$prefix/servers/{server}.py"')
    elif (sources / f"{server}.js").exists():
        write_launcher(executable, f'exec node "$prefix/servers/{server}.js"')
    elif (sources / server / "Cargo.toml").exists():
        build_rust_server(sources / server, crates, executable)
    elif (sources / server / "main.c").exists():
        build_c_server(sources / server / "main.c", prefix, executable)
    else:
        go = shutil.which("go") or install(GO_COMPILER) / "bin/go"
        variables = {"GO111MODULE": "off", "GOPATH": str(prefix / "usr/share/gocode"), "CGO_ENABLED": "0"}
        run(go, "build", "-buildvcs=false", "-o", executable, cwd=sources / server, **variables)


def install(version: str, server: str | None = None) -> Path:
    """Returns the prefix in which the version is installed, with the server as bin/server."""
    prefix = INSTALLS / re.sub("[:= /]", "-", f"{server}-{version}" if server else version)
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, server_files(server)))).hexdigest() if server else ""
    marker = prefix / "installed"
    INSTALLS.mkdir(parents=True, exist_ok=True)
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if marker.exists() and marker.read_text() == digest:
            return prefix
        print(f"installing {version}", file=sys.stderr)
        shutil.rmtree(prefix, ignore_errors=True)
        pins = pins_by_source(version)
        for source, packages in pins.items():
            install_packages(source, packages, prefix)
        if server:
            build_server(server, pins.get("cargo", []), prefix)
        marker.write_text(digest)
    return prefix


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("version", metavar="VERSION")
    parser.add_argument("server", metavar="SERVER", nargs="?")
    arguments = parser.parse_args()
    print(install(arguments.version, arguments.server))


if __name__ == "__main__":
    main()
