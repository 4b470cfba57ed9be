//! Schemas of the messages that the broker serves or sends: the fields in order, each with the
//! versions that have it. Transcribed from Kafka's message definitions
//! (`clients/src/main/resources/common/message`), up to the versions that this broker supports.
//!
//! `[CONFIG_TYPE]` is an array, `{ FIELDS }` is a struct, and `(KIND or none)` is nullable. Tagged fields
//! follow `;`, each after its tag. A field is in every version unless `since` or `until` restricts
//! it.
//!
//! The meaning of the fields is left to `kafka-protocol`, whose decoder runs after a message has
//! been validated against its schema.

/// The wire type of a field.
pub(crate) enum Kind {
    /// A fixed number of bytes.
    Fixed(usize),
    /// A string, nullable if `true`.
    Text(bool),
    /// Nullable bytes.
    Blob,
    /// An array of the given type, nullable if `true`.
    List(&'static Kind, bool),
    /// A nested struct.
    Group(&'static Group),
}

/// A field's type, and the first and last version that have the field.
pub(crate) struct Field(pub(crate) Kind, pub(crate) i16, pub(crate) i16);

/// A tagged field: its tag, its type, and the first version that has it.
pub(crate) struct Tagged(pub(crate) u32, pub(crate) Kind, pub(crate) i16);

/// A struct: its fields in order, followed in flexible versions by tagged fields.
pub(crate) struct Group {
    pub(crate) fields: &'static [Field],
    pub(crate) tagged: &'static [Tagged],
}

impl Group {
    /// Returns the types of the fields present in `version`.
    pub(crate) fn kinds(&self, version: i16) -> impl Iterator<Item = &'static Kind> + use<> {
        self.fields.iter().filter(move |f| (f.1..=f.2).contains(&version)).map(|f| &f.0)
    }
}

/// A message's schema. `flexible` is the first version with compact lengths and tagged fields.
pub(crate) struct Schema {
    pub(crate) flexible: i16,
    pub(crate) body: &'static Group,
}

const FIRST: i16 = 0;
const LAST: i16 = i16::MAX;
const I8: Kind = Kind::Fixed(1);
const I16: Kind = Kind::Fixed(2);
const I32: Kind = Kind::Fixed(4);
const I64: Kind = Kind::Fixed(8);
const UUID: Kind = Kind::Fixed(16);
const TEXT: Kind = Kind::Text(false);
const BLOB: Kind = Kind::Blob;

macro_rules! kind {
    ([$of:tt]) => { Kind::List(&kind!($of), false) };
    (([$of:tt] or none)) => { Kind::List(&kind!($of), true) };
    ((TEXT or none)) => { Kind::Text(true) };
    ({ $($fields:tt)* }) => { Kind::Group(&group!($($fields)*)) };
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
        Group {
            fields: &[$(Field(kind!($kind), or!(FIRST $($first)?), or!(LAST $($last)?))),*],
            tagged: &[$($(Tagged($tag, kind!($tagged), $version)),+)?],
        }
    };
}

macro_rules! schemas {
    ($($name:ident flexible since $flexible:literal { $($asked:tt)* } => { $($told:tt)* })+) => {
        pub(crate) mod request {
            //! Request schemas.
            use super::*;
            $(pub(crate) static $name: Schema =
                Schema { flexible: $flexible, body: &group!($($asked)*) };)+
        }

        pub(crate) mod response {
            //! Response schemas.
            use super::*;
            $(pub(crate) static $name: Schema =
                Schema { flexible: $flexible, body: &group!($($told)*) };)+
        }
    };
}

schemas! {
    PRODUCE flexible since 9
        { (TEXT or none) since 3, I16, I32, [{ TEXT, [{ I32, BLOB }] }] }
        => {
            [{ TEXT, [{
                I32, I16, I64, I64 since 2, I64 since 5, [{ I32, (TEXT or none) }] since 8,
                (TEXT or none) since 8
            }] }],
            I32 since 1
        }

    // Some tagged fields belong to versions that are not served.
    FETCH flexible since 12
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

    LIST_OFFSETS flexible since 6
        { I32, I8 since 2, [{ TEXT, [{ I32, I32 since 4, I64 }] }] }
        => { I32 since 2, [{ TEXT, [{ I32, I16, I64, I64, I32 since 4 }] }] }

    METADATA flexible since 9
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

    FIND_COORDINATOR flexible since 3
        { TEXT, I8 since 1 }
        => { I32 since 1, I16, (TEXT or none) since 1, I32, TEXT, I32 }

    // Version 1 is advertised but not served.
    OFFSET_COMMIT flexible since 8
        {
            TEXT, I32 since 1, TEXT since 1, (TEXT or none) since 7, I64 since 2 until 4,
            [{ TEXT, [{ I32, I64, I32 since 6, I64 since 1 until 1, (TEXT or none) }] }]
        }
        => { I32 since 3, [{ TEXT, [{ I32, I16 }] }] }

    OFFSET_FETCH flexible since 6
        { TEXT, ([{ TEXT, [I32] }] or none), I8 since 7 }
        => {
            I32 since 3, [{ TEXT, [{ I32, I64, I32 since 5, (TEXT or none), I16 }] }], I16 since 2
        }

    JOIN_GROUP flexible since 6
        {
            TEXT, I32, I32 since 1, TEXT, (TEXT or none) since 5, TEXT, [{ TEXT, BLOB }]
        }
        => {
            I32 since 2, I16, I32, TEXT, TEXT, TEXT, [{ TEXT, (TEXT or none) since 5, BLOB }]
        }

    HEARTBEAT flexible since 4
        { TEXT, I32, TEXT, (TEXT or none) since 3 }
        => { I32 since 1, I16 }

    LEAVE_GROUP flexible since 4
        { TEXT, TEXT until 2, [{ TEXT, (TEXT or none) }] since 3 }
        => { I32 since 1, I16, [{ TEXT, (TEXT or none), I16 }] since 3 }

    SYNC_GROUP flexible since 4
        { TEXT, I32, TEXT, (TEXT or none) since 3, [{ TEXT, BLOB }] }
        => { I32 since 1, I16, BLOB }

    DESCRIBE_GROUPS flexible since 5
        { [TEXT], I8 since 3 }
        => {
            I32 since 1,
            [{
                I16, TEXT, TEXT, TEXT, TEXT,
                [{ TEXT, (TEXT or none) since 4, TEXT, TEXT, BLOB, BLOB }], I32 since 3
            }]
        }

    LIST_GROUPS flexible since 3
        { [TEXT] since 4 }
        => { I32 since 1, I16, [{ TEXT, TEXT, TEXT since 4 }] }

    API_VERSIONS flexible since 3
        { TEXT since 3, TEXT since 3 }
        => {
            I16, [{ I16, I16, I16 }], I32 since 1;
            0 [{ TEXT, I16, I16 }] since 3, 1 I64 since 3, 2 [{ TEXT, I16, I16 }] since 3, 3 I8 since 3
        }

    CREATE_TOPICS flexible since 5
        { [{ TEXT, I32, I16, [{ I32, [I32] }], [{ TEXT, (TEXT or none) }] }], I32, I8 since 1 }
        => { I32 since 2, [{ TEXT, I16, (TEXT or none) since 1 }] }

    DELETE_TOPICS flexible since 4
        { [TEXT], I32 }
        => { I32 since 1, [{ TEXT, I16, (TEXT or none) since 5 }] }

    DELETE_RECORDS flexible since 2
        { [{ TEXT, [{ I32, I64 }] }], I32 }
        => { I32, [{ TEXT, [{ I32, I64, I16 }] }] }

    INIT_PRODUCER_ID flexible since 2
        { (TEXT or none), I32, I64 since 3, I16 since 3 }
        => { I32, I16, I64, I16 }

    OFFSET_FOR_LEADER_EPOCH flexible since 4
        { I32 since 3, [{ TEXT, [{ I32, I32, I32 }] }] }
        => { I32 since 2, [{ TEXT, [{ I16, I32, I32, I64 }] }] }

    DESCRIBE_CONFIGS flexible since 4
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

    ALTER_CONFIGS flexible since 2
        { [{ I8, TEXT, [{ TEXT, (TEXT or none) }] }], I8 }
        => { I32, [{ I16, (TEXT or none), I8, TEXT }] }

    CREATE_PARTITIONS flexible since 2
        { [{ TEXT, I32, ([{ [I32] }] or none) }], I32, I8 }
        => { I32, [{ TEXT, I16, (TEXT or none) }] }

    DELETE_GROUPS flexible since 2
        { [TEXT] }
        => { I32, [{ TEXT, I16 }] }

    INCREMENTAL_ALTER_CONFIGS flexible since 1
        { [{ I8, TEXT, [{ TEXT, I8, (TEXT or none) }] }], I8 }
        => { I32, [{ I16, (TEXT or none), I8, TEXT }] }

    OFFSET_DELETE flexible since 99
        { TEXT, [{ TEXT, [{ I32 }] }] }
        => { I16, I32, [{ TEXT, [{ I32, I16 }] }] }

    DESCRIBE_CLUSTER flexible since 0
        { I8 }
        => { I32, I16, (TEXT or none), TEXT, I32, [{ I32, TEXT, I32, (TEXT or none) }], I32 }

    ALTER_PARTITION flexible since 0
        { I32, I64, [{ UUID, [{ I32, I32, [I32], I8, I32 }] }] }
        => { I32, I16, [{ UUID, [{ I32, I16, I32, I32, [I32], I8, I32 }] }] }

    BROKER_REGISTRATION flexible since 0
        {
            I32, TEXT, UUID, [{ TEXT, TEXT, I16, I16 }], [{ TEXT, I16, I16 }], (TEXT or none), I8 since 1,
            [UUID] since 2
        }
        => { I32, I16, I64 }

    // The tagged field belongs to a version that is not served.
    BROKER_HEARTBEAT flexible since 0
        { I32, I64, I64, I8, I8; 0 BLOB since 1 }
        => { I32, I16, I8, I8, I8 }

    ALLOCATE_PRODUCER_IDS flexible since 0
        { I32, I64 }
        => { I32, I16, I64, I32 }
}
