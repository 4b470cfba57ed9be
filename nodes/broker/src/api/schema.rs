//! Schemas of the messages that the broker serves or sends: the fields in order, each with the
//! versions that have it. Transcribed from Kafka's message definitions
//! (`clients/src/main/resources/common/message`), up to the versions that this broker supports.
//!
//! `[KIND]` is an array, `{ FIELDS }` is a struct, and `(KIND or none)` is nullable. Tagged fields
//! follow `;`, each after its tag. A field is in every version unless `since` or `until` restricts
//! it.
//!
//! The meaning of the fields is left to `kafka-protocol`, whose decoder runs after a message has
//! been validated against its schema.

/// The wire type of a field.
pub(crate) enum WireType {
    /// A fixed number of bytes.
    Fixed(usize),
    /// A string, nullable if `true`.
    Text(bool),
    /// Nullable bytes.
    Blob,
    /// An array of the given type, nullable if `true`.
    Array(&'static WireType, bool),
    /// A nested struct.
    Struct(&'static StructSchema),
}

/// A field's type, and the first and last version that have the field.
pub(crate) struct VersionedField(pub(crate) WireType, pub(crate) i16, pub(crate) i16);

/// A tagged field: its tag, its type, and the first version that has it.
pub(crate) struct TaggedField(pub(crate) u32, pub(crate) WireType, pub(crate) i16);

/// A struct: its fields in order, followed in flexible versions by tagged fields.
pub(crate) struct StructSchema {
    pub(crate) fields: &'static [VersionedField],
    pub(crate) tagged_fields: &'static [TaggedField],
}

impl StructSchema {
    /// Returns the types of the fields present in `version`.
    pub(crate) fn field_types(
        &self,
        version: i16,
    ) -> impl Iterator<Item = &'static WireType> + use<> {
        self.fields.iter().filter(move |f| (f.1..=f.2).contains(&version)).map(|f| &f.0)
    }
}

/// A message's schema. `first_flexible_version` is the first version with compact lengths and
/// tagged fields.
pub(crate) struct MessageSchema {
    pub(crate) first_flexible_version: i16,
    pub(crate) body: &'static StructSchema,
}

const FIRST_VERSION: i16 = 0;
const UNBOUNDED_VERSION: i16 = i16::MAX;
const I8: WireType = WireType::Fixed(1);
const I16: WireType = WireType::Fixed(2);
const I32: WireType = WireType::Fixed(4);
const I64: WireType = WireType::Fixed(8);
const UUID: WireType = WireType::Fixed(16);
const TEXT: WireType = WireType::Text(false);
const BLOB: WireType = WireType::Blob;

macro_rules! kind {
    ([$of:tt]) => { WireType::Array(&kind!($of), false) };
    (([$of:tt] or none)) => { WireType::Array(&kind!($of), true) };
    ((TEXT or none)) => { WireType::Text(true) };
    ({ $($fields:tt)* }) => { WireType::Struct(&group!($($fields)*)) };
    ($word:ident) => { $word };
}

macro_rules! or {
    ($usual:ident) => {
        $usual
    };
    ($usual:ident $given:literal) => {
        $given
    };
}

macro_rules! group {
    (
        $($kind:tt $(since $first:literal)? $(until $last:literal)?),*
        $(; $($tag:literal $tagged:tt since $version:literal),+)?
    ) => {
        StructSchema {
            fields: &[$(VersionedField(kind!($kind), or!(FIRST_VERSION $($first)?), or!(UNBOUNDED_VERSION $($last)?))),*],
            tagged_fields: &[$($(TaggedField($tag, kind!($tagged), $version)),+)?],
        }
    };
}

macro_rules! schemas {
    ($($name:ident flexible since $flexible:literal { $($request:tt)* } => { $($response:tt)* })+) => {
        pub(crate) mod request {
            //! Request schemas.
            use super::*;
            $(pub(crate) static $name: MessageSchema =
                MessageSchema { first_flexible_version: $flexible, body: &group!($($request)*) };)+
        }

        pub(crate) mod response {
            //! Response schemas.
            use super::*;
            $(pub(crate) static $name: MessageSchema =
                MessageSchema { first_flexible_version: $flexible, body: &group!($($response)*) };)+
        }
    };
}

schemas! {
    PRODUCE_SCHEMA flexible since 9
        { (TEXT or none) since 3, I16, I32, [{ TEXT, [{ I32, BLOB }] }] }
        => {
            [{ TEXT, [{
                I32, I16, I64, I64 since 2, I64 since 5, [{ I32, (TEXT or none) }] since 8,
                (TEXT or none) since 8
            }] }],
            I32 since 1
        }

    // Some tagged fields belong to versions that are not served.
    FETCH_SCHEMA flexible since 12
        {
            I32, I32, I32, I32 since 3, I8 since 4, I32 since 7, I32 since 7,
            [{ TEXT, [{
                I32, I32 since 9, I64, I32 since 12, I64 since 5, I32;
                0 BLOB since 17, 1 BLOB since 18
            }] }],
            [{ TEXT, [I32] }] since 7, TEXT since 11;
            0 (TEXT or none) since 12, 1 BLOB since 15
        }
        => {
            I32 since 1, I16 since 7, I32 since 7,
            [{ TEXT, [{
                I32, I16, I64, I64 since 4, I64 since 5, ([{ I64, I64 }] or none) since 4, I32 since 11, BLOB;
                0 { I32, I64 } since 12, 1 { I32, I32 } since 12, 2 { I64, I32 } since 12
            }] }];
            0 BLOB since 16
        }

    LIST_OFFSETS_SCHEMA flexible since 6
        { I32, I8 since 2, [{ TEXT, [{ I32, I32 since 4, I64 }] }] }
        => { I32 since 2, [{ TEXT, [{ I32, I16, I64, I64, I32 since 4 }] }] }

    METADATA_SCHEMA flexible since 9
        { ([{ UUID since 10, TEXT }] or none), I8 since 4, I8 since 8 until 10, I8 since 8 }
        => {
            I32 since 3, [{ I32, TEXT, I32, (TEXT or none) since 1 }], (TEXT or none) since 2, I32 since 1,
            [{
                I16, TEXT, UUID since 10, I8 since 1,
                [{ I16, I32, I32, I32 since 7, [I32], [I32], [I32] since 5 }],
                I32 since 8
            }],
            I32 since 8 until 10
        }

    FIND_COORDINATOR_SCHEMA flexible since 3
        { TEXT until 3, I8 since 1, [TEXT] since 4 }
        => {
            I32 since 1, I16 until 3, (TEXT or none) since 1 until 3, I32 until 3, TEXT until 3, I32 until 3,
            [{ TEXT, I32, TEXT, I32, I16, (TEXT or none) }] since 4
        }

    // Version 1 is advertised but not served.
    OFFSET_COMMIT_SCHEMA flexible since 8
        {
            TEXT, I32 since 1, TEXT since 1, (TEXT or none) since 7, I64 since 2 until 4,
            [{ TEXT, [{ I32, I64, I32 since 6, I64 since 1 until 1, (TEXT or none) }] }]
        }
        => { I32 since 3, [{ TEXT, [{ I32, I16 }] }] }

    OFFSET_FETCH_SCHEMA flexible since 6
        {
            TEXT until 7, ([{ TEXT, [I32] }] or none) until 7,
            [{ TEXT, ([{ TEXT, [I32] }] or none) }] since 8, I8 since 7
        }
        => {
            I32 since 3, [{ TEXT, [{ I32, I64, I32 since 5, (TEXT or none), I16 }] }] until 7,
            I16 since 2 until 7, [{ TEXT, [{ TEXT, [{ I32, I64, I32, (TEXT or none), I16 }] }], I16 }] since 8
        }

    JOIN_GROUP_SCHEMA flexible since 6
        {
            TEXT, I32, I32 since 1, TEXT, (TEXT or none) since 5, TEXT, [{ TEXT, BLOB }]
        }
        => {
            I32 since 2, I16, I32, TEXT, TEXT, TEXT, [{ TEXT, (TEXT or none) since 5, BLOB }]
        }

    HEARTBEAT_SCHEMA flexible since 4
        { TEXT, I32, TEXT, (TEXT or none) since 3 }
        => { I32 since 1, I16 }

    LEAVE_GROUP_SCHEMA flexible since 4
        { TEXT, TEXT until 2, [{ TEXT, (TEXT or none) }] since 3 }
        => { I32 since 1, I16, [{ TEXT, (TEXT or none), I16 }] since 3 }

    SYNC_GROUP_SCHEMA flexible since 4
        { TEXT, I32, TEXT, (TEXT or none) since 3, [{ TEXT, BLOB }] }
        => { I32 since 1, I16, BLOB }

    DESCRIBE_GROUPS_SCHEMA flexible since 5
        { [TEXT], I8 since 3 }
        => {
            I32 since 1,
            [{
                I16, TEXT, TEXT, TEXT, TEXT,
                [{ TEXT, (TEXT or none) since 4, TEXT, TEXT, BLOB, BLOB }], I32 since 3
            }]
        }

    LIST_GROUPS_SCHEMA flexible since 3
        { [TEXT] since 4 }
        => { I32 since 1, I16, [{ TEXT, TEXT, TEXT since 4 }] }

    API_VERSIONS_SCHEMA flexible since 3
        { TEXT since 3, TEXT since 3 }
        => {
            I16, [{ I16, I16, I16 }], I32 since 1;
            0 [{ TEXT, I16, I16 }] since 3, 1 I64 since 3, 2 [{ TEXT, I16, I16 }] since 3, 3 I8 since 3
        }

    CREATE_TOPICS_SCHEMA flexible since 5
        { [{ TEXT, I32, I16, [{ I32, [I32] }], [{ TEXT, (TEXT or none) }] }], I32, I8 since 1 }
        => { I32 since 2, [{ TEXT, I16, (TEXT or none) since 1 }] }

    DELETE_TOPICS_SCHEMA flexible since 4
        { [TEXT], I32 }
        => { I32 since 1, [{ TEXT, I16, (TEXT or none) since 5 }] }

    DELETE_RECORDS_SCHEMA flexible since 2
        { [{ TEXT, [{ I32, I64 }] }], I32 }
        => { I32, [{ TEXT, [{ I32, I64, I16 }] }] }

    INIT_PRODUCER_ID_SCHEMA flexible since 2
        { (TEXT or none), I32, I64 since 3, I16 since 3 }
        => { I32, I16, I64, I16 }

    OFFSET_FOR_LEADER_EPOCH_SCHEMA flexible since 4
        { I32 since 3, [{ TEXT, [{ I32, I32, I32 }] }] }
        => { I32 since 2, [{ TEXT, [{ I16, I32, I32, I64 }] }] }

    DESCRIBE_CONFIGS_SCHEMA flexible since 4
        { [{ I8, TEXT, ([TEXT] or none) }], I8, I8 since 3 }
        => {
            I32,
            [{
                I16, (TEXT or none), I8, TEXT,
                [{
                    TEXT, (TEXT or none), I8, I8, I8, [{ TEXT, (TEXT or none), I8 }], I8 since 3,
                    (TEXT or none) since 3
                }]
            }]
        }

    ALTER_CONFIGS_SCHEMA flexible since 2
        { [{ I8, TEXT, [{ TEXT, (TEXT or none) }] }], I8 }
        => { I32, [{ I16, (TEXT or none), I8, TEXT }] }

    CREATE_PARTITIONS_SCHEMA flexible since 2
        { [{ TEXT, I32, ([{ [I32] }] or none) }], I32, I8 }
        => { I32, [{ TEXT, I16, (TEXT or none) }] }

    DELETE_GROUPS_SCHEMA flexible since 2
        { [TEXT] }
        => { I32, [{ TEXT, I16 }] }

    INCREMENTAL_ALTER_CONFIGS_SCHEMA flexible since 1
        { [{ I8, TEXT, [{ TEXT, I8, (TEXT or none) }] }], I8 }
        => { I32, [{ I16, (TEXT or none), I8, TEXT }] }

    OFFSET_DELETE_SCHEMA flexible since 99
        { TEXT, [{ TEXT, [{ I32 }] }] }
        => { I16, I32, [{ TEXT, [{ I32, I16 }] }] }

    DESCRIBE_CLUSTER_SCHEMA flexible since 0
        { I8 }
        => { I32, I16, (TEXT or none), TEXT, I32, [{ I32, TEXT, I32, (TEXT or none) }], I32 }

    ALTER_PARTITION_SCHEMA flexible since 0
        { I32, I64, [{ UUID, [{ I32, I32, [I32], I8, I32 }] }] }
        => { I32, I16, [{ UUID, [{ I32, I16, I32, I32, [I32], I8, I32 }] }] }

    BROKER_REGISTRATION_SCHEMA flexible since 0
        {
            I32, TEXT, UUID, [{ TEXT, TEXT, I16, I16 }], [{ TEXT, I16, I16 }], (TEXT or none), I8 since 1,
            [UUID] since 2
        }
        => { I32, I16, I64 }

    // The tagged fields belong to versions that are not served.
    BROKER_HEARTBEAT_SCHEMA flexible since 0
        { I32, I64, I64, I8, I8; 0 BLOB since 1, 1 BLOB since 2 }
        => { I32, I16, I8, I8, I8 }

    ALLOCATE_PRODUCER_IDS_SCHEMA flexible since 0
        { I32, I64 }
        => { I32, I16, I64, I32 }
}
