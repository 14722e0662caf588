"""A secured cluster and a repository at a real Gitea, whose runners join with the commands of docs/runners.md."""

import re

import pytest

from cluster.directory.files import replace_file_keeping_owner
from tests.docs.sections import read_section_blocks
from tests.helpers.common.caller_tls import Authority
from tests.helpers.system.gitea import shared_gitea
from tests.helpers.system.machines import until

INVITE = read_section_blocks("runners.md", "Invite the runner")[0].strip()
JOIN = read_section_blocks("runners.md", "Start the runner")[0].strip()


class RunnerCluster:
    """A cluster with TLS and restricted reads, its admin, and a private repository with a test."""

    def __init__(self, found, machine, folder):
        self.cluster = found("--windows", "always_open", nodes=1)
        authority = Authority(folder / "tls")
        authority.issue()
        tls = f'tls_certificate = "{authority.certificate}"\ntls_key = "{authority.key}"\nplain_http = "nobody"'
        self.cluster.set_readers("keys")
        [file] = self.cluster.directory.glob("*/swoosh.toml")
        replace_file_keeping_owner(file, file.read_text().replace("[http]\n", f"[http]\n{tls}\n").encode())
        self.cluster.start()
        self.gitea = shared_gitea()
        self.admin = machine("admin")
        self._machine = machine
        self.atlas = self.gitea.new_repository(private=True)
        self.atlas.commit("ada", "main", "Makefile", "test:\n\ttest -s README.md\n")
        self.project = self.atlas.path.partition("/")[2]
        self._trust = {"SSL_CERT_FILE": str(authority.file)}
        self.admin.variables |= self._trust
        self.admin.top.mkdir()
        (known := self.admin.home / ".config/swoosh/my-cluster.toml").parent.mkdir(parents=True)
        url = self.cluster.endpoints[0].replace("http:", "https:")
        known.write_text(f'endpoints = ["{url}"]\nkey = "{self.cluster.keys / "admin.pem"}"\n')
        until("the cluster", lambda: self.admin.tries("swoosh health --cluster my-cluster").returncode == 0)

    def invite(self, name, url):
        return self.admin.sh(INVITE.replace("runner-1", name).replace("https://git.example/team/atlas", url))

    def prepare_runner(self, name, **agent):
        """Return a machine without systemd, and its join command."""
        runner = self._machine(name, **agent)
        command = self.invite(name, self.atlas.url)
        assert re.sub(r"invite-\S+", "invite-…", command) == JOIN
        runner.variables |= self._trust | {"SYSTEMD_OFFLINE": "1"}
        runner.top = runner.folder / self.project
        (runner.folder / "token").write_text(self.gitea.new_token("grace"))
        (runner.home / ".gitconfig").unlink()
        return runner, f"{command} --sandbox off"

    def start_runner(self, name, **agent):
        runner, joining = self.prepare_runner(name, **agent)
        runner.service = "env -i PATH=/usr/bin:/bin " + runner.sh(joining, runner.folder)
        runner.program = runner.starts(runner.service, runner.home)
        return runner

    def shows(self, command):
        return self.admin.sh(f"swoosh {command} --project {self.project} --cluster my-cluster 2>&1")


@pytest.fixture
def site(found, machine, tmp_path):
    return RunnerCluster(found, machine, tmp_path)
