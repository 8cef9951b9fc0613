"""A compiler that gets none of the internal flags can build the package, and its known miscompilation is noticed."""

import os
import subprocess

import pytest
from harness import ROOT

NO_CODE_MOTION = [word for name in ("early", "late") for word in ("-Xllvm", f"-sil-disable-pass={name}-codemotion")]


@pytest.mark.full
@pytest.mark.parametrize(("flags", "passes"), [([], "false"), (NO_CODE_MOTION, "true")])
def test_the_check_at_start_notices_the_miscompilation(tmp_path, flags, passes):
    main, program = tmp_path / "main.swift", tmp_path / "check"
    main.write_text("print(OptimizerCheck.passes)\n")
    sources = [main, *(ROOT / "Sources" / "Base").glob("*.swift")]
    options = ["-O", "-wmo", "-package-name", "coracle", "-I", ROOT / "Sources" / "CIntrinsics", *flags]
    subprocess.run(["swiftc", *options, *sources, "-o", program], check=True)
    assert subprocess.check_output([program], text=True).strip() == passes


@pytest.mark.full
def test_an_untested_compiler_gets_no_internal_flags_and_no_errors_for_warnings(tmp_path):
    environment = os.environ | {"CORACLE_TUNED": "0"}
    command = ["swift", "package", "--package-path", ROOT, "--scratch-path", tmp_path, "dump-package"]
    manifest = subprocess.check_output(command, env=environment, text=True)
    assert "-enforce-exclusivity" in manifest
    assert [word for word in ("-Xllvm", "-Xfrontend", "-driver-", "treatAllWarnings") if word in manifest] == []
