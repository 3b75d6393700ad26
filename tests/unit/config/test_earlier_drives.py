"""MinIO's variables name the drives before its command does, except for an existing store."""

from pathlib import Path

import pytest

from rucket.config.from_minio.minio import MinioCommand, expand_directories, translate
from rucket.config.sources import load_settings
from rucket.datadir.member_registry import MemberRegistry
from rucket.devices.node_devices import prepare_node_devices
from rucket.model.encoding.bind_address import BindAddress
from rucket.model.errors import ConfigurationError

_ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "a-root-password-of-32-characters"}


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


def _translated(*directories, **variables):
    return translate(MinioCommand(directories, "127.0.0.1:9000"), _ROOT | variables)


def _create_store(storage):
    prepare_node_devices(storage)
    (index := Path(storage.directory.index)).parent.mkdir(exist_ok=True)
    index.touch()


def _urls(directory):
    return f"http://127.0.0.{{1...3}}{directory}/command"


def test_the_variables_apply_in_minios_order():
    variables = {"MINIO_ARGS": "args", "MINIO_VOLUMES": "volumes", "MINIO_ENDPOINTS": "endpoints"}
    for name in list(variables):
        assert _translated("command", **variables).settings.storage.data_dir.name == variables[name]
        del variables[name]


@pytest.mark.parametrize("name", ["MINIO_ARGS", "MINIO_VOLUMES", "MINIO_ENDPOINTS"])
def test_urls_in_a_variable_never_start_a_single_server(name, tmp_path):
    assert _translated("command", **{name: _urls(tmp_path)}).settings.cluster.is_enabled


@pytest.mark.parametrize("drives", ["other", "command other", "urls"])
@pytest.mark.parametrize("command", [("command",), ()])
def test_a_store_of_the_earlier_order_opens_with_a_warning(drives, command, tmp_path):
    data_dir = tmp_path / (command or ("data",))[0]
    _create_store(load_settings(None, {"storage": {"data_dir": data_dir}}).storage)

    translation = _translated(*command, MINIO_ARGS=_urls(tmp_path) if drives == "urls" else drives)

    settings = translation.settings
    assert (settings.storage.data_dir, settings.storage.devices) == (data_dir, ())
    assert not settings.cluster.is_enabled
    assert "MINIO_ARGS is ignored" in translation.warnings[0]


def test_a_store_of_minios_order_keeps_all_of_its_drives():
    _create_store(_translated("command", MINIO_VOLUMES="command other").settings.storage)

    assert len(_translated("command", MINIO_VOLUMES="command other").settings.storage.devices) == 2


def test_a_store_of_minios_order_ignores_the_further_drives_of_the_command():
    _create_store(_translated("one", "two", MINIO_VOLUMES="one").settings.storage)

    assert not _translated("one", "two", MINIO_VOLUMES="one").settings.storage.devices


def test_two_stores_are_refused_and_each_opens_as_advised(tmp_path):
    for name in ("volume", "command"):
        _create_store(_translated(name).settings.storage)

    with pytest.raises(ConfigurationError, match="volume, which holds another store"):
        _translated("command", MINIO_VOLUMES="volume")
    assert _translated("command").settings.storage.data_dir.name == "command"
    assert _translated("volume", MINIO_VOLUMES="volume").settings.storage.data_dir.name == "volume"
    (tmp_path / "command").rename(tmp_path / "aside")
    assert _translated("command", MINIO_VOLUMES="volume").settings.storage.data_dir.name == "volume"


def test_a_stray_store_does_not_hide_the_drives_of_a_cluster_node(tmp_path):
    urls = _urls(tmp_path)
    _create_store(storage := _translated("stray", MINIO_VOLUMES=urls).settings.storage)
    _create_store(_translated("stray").settings.storage)
    registry = MemberRegistry(storage.directory.disk, storage.directory.members)
    registry.write({"127-0-0-1": BindAddress("127.0.0.1", 19000)})
    with pytest.raises(ConfigurationError, match="holds another store"):
        _translated("stray", MINIO_VOLUMES=urls)

    registry.write_own_name("127-0-0-1")  # Earlier releases did not write this file.

    translation = _translated("stray", MINIO_VOLUMES=urls)
    assert translation.settings.cluster.is_enabled
    assert "stray also holds a store" in translation.warnings[0]


@pytest.mark.parametrize(
    ("word", "names"),
    [("sd{a...c}", "sda sdb sdc"), ("{09...0b}", "09 0a 0b"), ("{9...10}", "9 10")],
)
def test_a_range_with_a_letter_is_hexadecimal(word, names):
    assert [each.name for each in expand_directories([word])] == names.split()
