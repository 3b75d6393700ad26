"""The features that the previous release lacks.

A feature may be used only once the cluster version has reached the feature's version, because a
rolling upgrade runs two releases side by side (`rucket.state.cluster_version`). The next release
deletes these gates. It moves those that `apply` checks to `rucket.state.replay_versions`.
"""

from typing import Final

BOUND_GRANTS_VERSION: Final = 10  # Every grant is bound to an ID, and IDs count for no size limit.
DECLARED_ACCESS_VERSION: Final = 10  # Applied declarations are recorded, and can limit requests.
DELETION_ORDER_VERSION: Final = 10  # A deletion names its copies, and can keep its data.
ENCRYPTED_COPIES_VERSION: Final = 10  # A part copy can encrypt an unencrypted upload.
GRANT_INDEX_VERSION: Final = 10  # Pending grants have an index.
HOME_DECISIONS_VERSION: Final = 10  # The home decides conditional writes unless a bucket opts out.
WITHHELD_ITEMS_VERSION: Final = 10  # A region refuses the items that were created in its outage.
WRAPPED_BACKUP_KEYS_VERSION: Final = 10  # The sealing keys of earlier backups are encrypted.
SHARED_SETTINGS_VERSION: Final = 10  # The index records the settings that nodes must share.
