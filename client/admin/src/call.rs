//! Binds each call to a service to its reply and its refusals. Both travel as JSON in DescribeCluster.
//!
//! Releases exchange these messages, so no call or field is ever renamed, and a new field has a default.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// [`calls!`](crate::calls) implements it.
pub trait Call: Serialize + Sync {
    const NAME: &str;
    type Reply: Serialize + DeserializeOwned;
    /// Each service has its own, so that a call cannot go to the wrong one.
    type Refusal;

    /// serde's form of an enum variant. A service reads its calls as one enum, whose variants have their names.
    fn encode(&self) -> Bytes {
        match serde_json::to_string(self).expect("a call has only JSON's types").as_str() {
            "null" => format!(r#""{}""#, Self::NAME).into(),
            fields => format!(r#"{{"{}":{fields}}}"#, Self::NAME).into(),
        }
    }
}

/// Defines a struct that implements [`Call`] for each `Name { fields } -> Result<Reply, Refusal>;`. It is not `Debug`,
/// because calls contain secrets.
#[macro_export]
macro_rules! calls {
    ($(
        $(#[$meta:meta])* $vis:vis $name:ident $(($inner:ty))? $({ $($fields:tt)* })? -> Result<$reply:ty, $refusal:ty>;
    )*) => {$(
        $crate::calls!(@struct [
            #[derive(serde::Serialize, serde::Deserialize)] $(#[$meta])* $vis struct $name
        ] $(($inner))? $({ $($fields)* })?);

        impl $crate::Call for $name {
            const NAME: &str = stringify!($name);
            type Reply = $reply;
            type Refusal = $refusal;
        }
    )*};
    (@struct [$($head:tt)*] $(($inner:ty))?) => { $($head)* $((pub $inner))?; };
    (@struct [$($head:tt)*] { $($(#[$meta:meta])* $field:ident: $type:ty),* $(,)? }) => {
        $($head)* { $($(#[$meta])* pub $field: $type),* }
    };
}
