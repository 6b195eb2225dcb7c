#!/usr/bin/env bash
# Lints shell scripts with ShellCheck and Python scripts with Ruff. Python outside of tests is also type-checked with mypy.
#
# A script is a file that ends in .sh or .py or starts with such a #! line. tests/unlinted-scripts.txt lists the scripts that
# are older than this check; do not add to it. Each linter is installed when a script first needs it.
set -euo pipefail
cd "$(dirname "$0")/.."

# mypy needs the types of pytest for the fixture.
python_linters=(ruff==0.17.9 mypy==2.5.0 pytest==9.2.0)
venv=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/python-linters

install_package() {
  local sudo=()
  command -v apt-get > /dev/null || { echo "lint: please install $1" >&2; exit 1; }
  [ "$(id -u)" = 0 ] || sudo=(sudo)
  echo "lint: installing $1" >&2
  "${sudo[@]}" apt-get update -qq
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -yqq --no-install-recommends "$1" >&2
}

install_python_linters() {
  [ "$(cat "$venv/.done" 2> /dev/null)" != "${python_linters[*]}" ] || return 0
  python3 -c 'import venv, ensurepip' 2> /dev/null || install_package python3-venv
  python3 -m venv --clear "$venv"
  "$venv/bin/pip" -q --disable-pip-version-check install "${python_linters[@]}"
  echo "${python_linters[*]}" > "$venv/.done"
}

shell=() python=() typed=()
while IFS= read -r -d '' file; do
  [ -f "$file" ] || continue
  read -r -n 80 first_line < "$file" || true
  if [[ $file == *.sh || $first_line =~ ^#!.*[/\ ](ba|da)?sh($|\ ) ]]; then
    shell+=("$file")
  elif [[ $file == *.py || $first_line == '#!'*python* ]]; then
    python+=("$file")
    [[ /$file == */tests/* ]] || typed+=("$file")
  fi
done < <(git ls-files -z --cached --others --exclude-standard | grep -zvxFf tests/unlinted-scripts.txt)

command -v shellcheck > /dev/null || install_package shellcheck
shellcheck --external-sources "${shell[@]}"
if [ "${#python[@]}" != 0 ]; then
  install_python_linters
  "$venv/bin/ruff" check --quiet --no-cache --line-length 120 --select E,F,W,B,I "${python[@]}"
fi
for file in "${typed[@]}"; do
  "$venv/bin/mypy" --strict --no-error-summary --cache-dir /dev/null "$file"
done
echo "lint: ${#shell[@]} shell and ${#python[@]} Python scripts are clean"
