"""Installs and runs message brokers. All of them listen only on the loopback interface."""

from __future__ import annotations

import fcntl
import getpass
import hashlib
import os
import shutil
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from rucket_platform.tools.pinned import cache_directory, release_platform
from tests.support.certificates import write_certificate
from tests.support.polling import wait_until
from tests.support.server import free_ports

USER, PASSWORD = "rucket", "broker-password"
TIMEOUT_S = 180

_RABBITMQ = "rabbitmq-server=4.2.5"
_KAFKA = Path(__file__).parent / "kafka"
_COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"


def _install(name, tools, build):
    """Returns a directory in the user's cache, which `build` fills once."""
    directory = cache_directory() / name
    directory.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{directory}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "complete").exists():
            if not all(map(shutil.which, tools)) and not os.environ.get("CI"):
                pytest.skip(f"{name} needs {' and '.join(tools)} on PATH")
            shutil.rmtree(directory, ignore_errors=True)
            build(directory)
            (directory / "complete").touch()
    return directory


def _build_rabbitmq(directory):
    command = ["micromamba", "create", "--yes", "--quiet", "--prefix", directory]
    subprocess.run([*command, "--channel", "conda-forge", _RABBITMQ], check=True)


def _build_kafka(directory):
    directory.mkdir()
    shutil.copy(_KAFKA / "pom.xml", directory)
    command = ["mvn", "--quiet", "--batch-mode", _COPY_JARS, "-DoutputDirectory=lib"]
    subprocess.run(command, cwd=directory, check=True)
    found = "".join(
        f"{hashlib.sha256(jar.read_bytes()).hexdigest()}  {jar.name}\n"
        for jar in sorted((directory / "lib").iterdir())
    )
    assert found == (_KAFKA / "jars.sha256").read_text(), f"jars.sha256 should be:\n{found}"


class Broker:
    """A broker with a plain port and a TLS port. Its data outlives `kill`."""

    def __init__(self, directory):
        directory.mkdir()
        write_certificate(directory, "127.0.0.1")
        self.directory = directory
        self.certificate, self.key = directory / "cert.pem", directory / "key.pem"
        self.port, self.tls_port, *self._other_ports = free_ports(4)
        self._commands = []
        self._environment = dict(os.environ)
        self._processes = []

    def start(self):
        log = self.directory / "broker.log"
        with log.open("ab") as output:
            for command, port in self._commands:
                process = subprocess.Popen(
                    command,
                    cwd=self.directory,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                )
                self._processes.append(process)

                def is_listening(process=process, port=port):
                    assert process.poll() is None, log.read_text()[-4000:]
                    with socket.socket() as probe:
                        return probe.connect_ex(("127.0.0.1", port)) == 0

                wait_until(is_listening, f"the broker listens on port {port}", TIMEOUT_S)

    def listening_addresses(self):
        found = set()
        for process in self._family():
            with suppress(psutil.NoSuchProcess):
                sockets = process.net_connections()
                found |= {each.laddr.ip for each in sockets if each.status == psutil.CONN_LISTEN}
        return found

    def freeze(self):
        """Stops the broker without closing its connections, so that messages stay in flight."""
        os.killpg(self._processes[-1].pid, signal.SIGSTOP)

    def kill(self):
        family = self._family()
        for process in family:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        while self._processes:
            self._processes.pop().wait()
        wait_until(lambda: not any(map(_is_running, family)), "the broker has exited")

    def _family(self):
        parents = [psutil.Process(each.pid) for each in self._processes if each.poll() is None]
        return [each for parent in parents for each in (parent, *parent.children(recursive=True))]


def _is_running(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1
    return False


class RabbitMq(Broker):
    """A single node with its own port mapper."""

    def __init__(self, directory):
        name = f"{_RABBITMQ.replace('=', '-')}-{release_platform()}"
        programs = _install(name, ["micromamba"], _build_rabbitmq) / "bin"
        super().__init__(directory)
        epmd_port, node_port = self._other_ports
        (directory / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = 127.0.0.1:{self.port}\n"
            f"listeners.ssl.1 = 127.0.0.1:{self.tls_port}\n"
            f"ssl_options.certfile = {self.certificate}\n"
            f"ssl_options.keyfile = {self.key}\n"
            f"default_user = {USER}\n"
            f"default_pass = {PASSWORD}\n"
        )
        self._environment |= {
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(directory),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(epmd_port),
            "ERL_FLAGS": "-kernel inet_dist_use_interface {127,0,0,1} +S 1 +sbwt none",
            "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_DIST_PORT": str(node_port),
            "RABBITMQ_CONFIG_FILE": str(directory / "rabbitmq.conf"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(directory / "data"),
            "RABBITMQ_LOG_BASE": str(directory),
            "RABBITMQ_LOGS": "-",
        }
        self._commands = [
            ([programs / "epmd"], epmd_port),
            ([programs / "rabbitmq-server"], self.tls_port),
        ]


class Kafka(Broker):
    """The TLS port requires SASL, with PLAIN or SCRAM-SHA-512."""

    def __init__(self, directory):
        version = hashlib.sha256((_KAFKA / "jars.sha256").read_bytes()).hexdigest()[:16]
        jars = _install(f"kafka-{version}", ["mvn", "java"], _build_kafka) / "lib"
        super().__init__(directory)
        controller = f"127.0.0.1:{self._other_ports[0]}"
        listeners = f"PLAINTEXT://127.0.0.1:{self.port},SASL_SSL://127.0.0.1:{self.tls_port}"
        (directory / "keystore.pem").write_text(self.key.read_text() + self.certificate.read_text())
        security = "org.apache.kafka.common.security"
        properties = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"{listeners},CONTROLLER://{controller}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": (
                "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"
            ),
            "log.dirs": directory / "data",
            "log.cleaner.enable": "false",
            "num.partitions": 3,
            "broker.heartbeat.interval.ms": 500,
            "broker.session.timeout.ms": 4000,  # A restarted broker waits for this time.
            "initial.broker.registration.timeout.ms": TIMEOUT_S * 1000,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": directory / "keystore.pem",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": (
                f'{security}.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
            ),
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": (
                f"{security}.scram.ScramLoginModule required;"
            ),
        }
        file = directory / "server.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        java += ["-Djava.net.preferIPv4Stack=true", "-cp", f"{jars}/*"]
        storage = ["kafka.tools.StorageTool", "format", "--cluster-id", "cnVja2V0LXRlc3Qta2FmaA"]
        storage += ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"]
        subprocess.run([*java, *storage, "--config", file], check=True, timeout=TIMEOUT_S)
        self._commands = [([*java, "kafka.Kafka", file], self.tls_port)]


def _debian(program):
    found = shutil.which(program, path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if found is None and not os.environ.get("CI"):
        pytest.skip(f"{program} is not installed. Run `.ci/packages integrations`")
    return found or program


class Nats(Broker):
    """Serves JetStream. TLS is optional on its only port, and `writer` may only publish."""

    def __init__(self, directory):
        program = _debian("nats-server")
        super().__init__(directory)
        self.tls_port = self.port
        limits = '{publish: "events", subscribe: {deny: ">"}}'
        (directory / "nats.conf").write_text(
            f"listen: 127.0.0.1:{self.port}\n"
            "max_payload: 65536\n"
            f'jetstream {{store_dir: "{directory}", max_mem: 1M, max_file: 64M}}\n'
            f'tls {{cert_file: "{self.certificate}", key_file: "{self.key}"}}\n'
            "allow_non_tls: true\n"
            f'authorization {{users: [{{user: {USER}, password: "{PASSWORD}"}}, '
            f'{{user: writer, password: "{PASSWORD}", permissions: {limits}}}]}}\n'
        )
        self._commands = [([program, "--config", "nats.conf"], self.port)]


class Redis(Broker):
    """Syncs every write."""

    def __init__(self, directory):
        program = _debian("redis-server")
        super().__init__(directory)
        (directory / "redis.conf").write_text(
            f"bind 127.0.0.1\nport {self.port}\ntls-port {self.tls_port}\n"
            f"tls-cert-file {self.certificate}\ntls-key-file {self.key}\ntls-auth-clients no\n"
            "appendonly yes\nappendfsync always\n"
            f"user default off\nuser {USER} on >{PASSWORD} ~* +@all\n"
        )
        self._commands = [([program, "redis.conf"], self.tls_port)]


class Mosquitto(Broker):
    """Saves its sessions after every change, and allows only the topics below `events`."""

    def __init__(self, directory):
        program = _debian("mosquitto")
        super().__init__(directory)
        command = [_debian("mosquitto_passwd"), "-b", "-c", "users", USER, PASSWORD]
        subprocess.run(command, cwd=directory, check=True)
        (directory / "topics").write_text(f"user {USER}\ntopic events/#\n")
        (directory / "mosquitto.conf").write_text(
            f"user {getpass.getuser()}\npassword_file users\nacl_file topics\n"
            "persistence true\nautosave_on_changes true\nautosave_interval 1\n"
            "max_inflight_messages 5\n"
            f"listener {self.port} 127.0.0.1\n"
            f"listener {self.tls_port} 127.0.0.1\n"
            f"certfile {self.certificate}\nkeyfile {self.key}\n"
        )
        self._commands = [([program, "-c", "mosquitto.conf"], self.tls_port)]
