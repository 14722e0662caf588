"""`swoosh up` on an application with migrations, a server, and a real PostgreSQL that also has the user's database."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from chaos.live import find_free_port
from cluster.network.ports import is_port_in_use
from tests.helpers.standins import scripted_claude
from tests.helpers.system.machines import until
from tests.helpers.system.pseudo_terminal import Terminal
from tests.system.up_user import user

__all__ = ["user"]
PASSWORD = "correct-horse-battery"
PSQL = '. ./.env && psql "$DATABASE_URL" -q -v ON_ERROR_STOP=1'
MIGRATE = f'test -z "$(ls migrations | cut -c1 | uniq -d)" && cat migrations/* | ({PSQL})'
WORK = f"""
touch "$HOME/../began-$SWOOSH_TASK_ID"; until test "$(ls "$HOME/.." | grep -c began)" = 3; do sleep 0.1; done
if test $SWOOSH_TASK_ID = notes; then echo Notes > notes; else
  rm -f migrations/*_$SWOOSH_TASK_ID.sql
  echo "alter table item add $SWOOSH_TASK_ID text;" > new.sql
  ({PSQL} < new.sql) && mv new.sql migrations/$(($(ls migrations | wc -l) + 1))_$SWOOSH_TASK_ID.sql
fi; echo "Done with $DATABASE_URL" """


@pytest.fixture
def postgres():
    """Yield the variables with which a client reaches a new server."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not (initdb and shutil.which("psql")):
        pytest.skip("PostgreSQL is not installed")
    programs = Path(initdb).resolve().parent
    port = find_free_port()
    owner = None if os.geteuid() else "nobody"
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # PostgreSQL refuses root, and tmp_path is private
        Path(folder, "password").write_text(PASSWORD)
        if owner:
            shutil.chown(folder, owner)

        def run(program, *words):
            subprocess.run([programs / program, "-D", "data", *words], cwd=folder, user=owner, check=True)

        run("initdb", "--no-sync", "--username=ada", "--auth=password", "--pwfile=password")
        run("pg_ctl", "start", "-l", "log", "-o", f"-F -h 127.0.0.1 -p {port} -k {folder}")
        yield {"PGHOST": "127.0.0.1", "PGPORT": str(port), "PGUSER": "ada", "PGPASSWORD": PASSWORD}
        run("pg_ctl", "stop", "-m", "immediate")


def include_env_file(user, url):
    user.atlas.commit({".gitignore": ".env\n", ".worktreeinclude": ".env\n"})
    (user.top / ".env").write_text(f'export DATABASE_URL="{url}"\n')


def test_three_workers_deliver_two_migrations_after_a_kill_and_leave_nothing_behind(user, postgres):
    def sh(script):
        return subprocess.check_output(script, shell=True, cwd=user.top, env=os.environ | postgres, text=True)

    def count_databases():
        return sh("psql -Atl").count("swoosh_")

    server = f"postgresql://ada:{PASSWORD}@127.0.0.1:{postgres['PGPORT']}"
    plan = "- [ ] colour\n- [ ] size\n- [ ] notes\n"
    user.atlas.commit({"PLAN.md": plan, "migrations/1_item.sql": "create table item (title text);\n"})
    include_env_file(user, f"{server}/shop")
    sh(f"""createdb shop && {MIGRATE} && {PSQL} -c "insert into item values ('mine')" """)
    dump = "pg_dump shop | grep -v restrict; cat .env"  # those lines have a random key
    before = sh(dump)

    variables = {**postgres, "DATABASE_URL": f"{server}/{{workspace}}", "PORT": "{port}"}
    serve = f'touch "$HOME/../port-$PORT"; setsid {sys.executable} -m http.server -b 127.0.0.1 $PORT'
    scripted_claude.install(user.bin, work=serve)
    started = user.types(
        *(*user.up, "--detach", "--tries=1", "--memory=64GB", *(f"--env={x}={y}" for x, y in variables.items())),
        *(f"--setup=createdb $SWOOSH_WORKSPACE && {MIGRATE}", "--teardown=dropdb --force $SWOOSH_WORKSPACE"),
        f"--check={PSQL} -c 'truncate item'",
    )
    assert started.returncode == 0 and "would share" not in started.stderr, started.stderr

    def count_servers():
        return sum(is_port_in_use(("127.0.0.1", int(each.name[5:]))) for each in user.home.parent.glob("port-*"))

    until("three servers run", lambda: count_servers() == 3)
    os.kill(user.pid(), signal.SIGKILL)
    until("the servers have ended", lambda: count_servers() == 0)
    assert count_databases() == 3

    scripted_claude.install(user.bin, work=WORK)
    done = user.types(*user.up, "--until-done", "--memory=64GB")
    assert done.returncode == 0 and "with database migrations in" in done.stdout, done.stderr + done.stdout
    sh("git config user.name Ada; git config user.email ada@example.org")
    taken = user.types("take")
    assert "The work has migrations" in taken.stderr and sh("ls migrations | cut -c1").split() == ["1", "2", "3"]
    assert sh(dump) == before and count_databases() == 0
    assert PASSWORD not in started.stderr + done.stderr + done.stdout + sh("git log; cat .git/swoosh/up.*")
    assert sh(f"grep -rl {PASSWORD} .git/swoosh/cluster || true") == ""


async def test_a_terminal_is_asked_about_a_shared_database_before_anything_runs(user):
    include_env_file(user, f"postgresql://ada:{PASSWORD}@127.0.0.1/shop")
    with Terminal(user, *map(str, user.up), "--detach", "--check", 'touch "$HOME/../ran"') as terminal:
        shown = await terminal.answers("Share it anyway?", "n")
        assert await terminal.ends() == 1
    assert "--env 'DATABASE_URL=postgresql://USER:PASSWORD@127.0.0.1/{workspace}'" in shown
    assert PASSWORD not in shown and not (user.home.parent / "ran").exists()


def test_a_service_waits_and_reports_a_shared_database_until_it_is_gone(user):
    include_env_file(user, f"postgresql://ada:{PASSWORD}@127.0.0.1/shop")
    ran = user.home.parent / "ran"
    user.starts(*user.up, "--as-service", "--count=1", "--setup", f"touch {ran}")

    def is_waiting():
        notices = user.stored().get("notices", ()) if (user.top / ".git/swoosh/up.json").exists() else ()
        return any(each["kind"] == "shared_database" for each in notices)

    until("it waits", is_waiting)
    report = user.types("report").stdout
    assert "The service waits" in report and "--env 'DATABASE_URL=" in report and not ran.exists()
    (user.top / ".env").write_text("")
    until("it goes on", lambda: ran.exists() and not is_waiting())
