//! Turns a function with typed parameters into an entry of the syscall table.

use std::pin::Pin;

use super::argument::{Address, Argument, Formatter};
use crate::abi::{Fd, SysResult};
use crate::context::Context;
use crate::tracer::SyscallArgs;

type Execution<'a> = Pin<Box<dyn Future<Output = SysResult<i64>> + 'a>>;
type Call = dyn for<'a> Fn(&'a Context, SyscallArgs) -> Execution<'a> + Send + Sync;

/// A handler whose types have been erased.
pub struct Handler {
    call: Box<Call>,
    pub parameters: Vec<Formatter>,
    pub returns_address: bool,
}

impl Handler {
    pub fn call<'a>(&self, ctx: &'a Context, args: SyscallArgs) -> Execution<'a> {
        (self.call)(ctx, args)
    }
}

/// What a syscall returns on success.
pub trait ReturnValue {
    const IS_ADDRESS: bool = false;
    fn to_register(self) -> i64;
}

impl ReturnValue for () {
    fn to_register(self) -> i64 {
        0
    }
}

impl ReturnValue for Fd {
    fn to_register(self) -> i64 {
        self.0.into()
    }
}

impl ReturnValue for Address {
    const IS_ADDRESS: bool = true;

    fn to_register(self) -> i64 {
        self.0 as i64
    }
}

macro_rules! integer_return_values {
    ($($type:ty)*) => {$(
        impl ReturnValue for $type {
            fn to_register(self) -> i64 {
                self as i64
            }
        }
    )*};
}

integer_return_values!(i32 u32 i64 u64 usize);

/// A function that can handle a syscall. `Signature` only keeps the implementations apart.
pub trait IntoHandler<Signature> {
    fn into_handler(self) -> Handler;
}

/// Marks the signature of a plain function.
pub struct Immediate;
/// Marks the signature of an async function.
pub struct MayBlock;

macro_rules! handlers_with_parameters {
    ($($parameter:ident $index:tt),*) => {
        impl<F, R, $($parameter),*> IntoHandler<(Immediate, R, $($parameter),*)> for F
        where
            F: Fn(&Context, $($parameter),*) -> SysResult<R> + Copy + Send + Sync + 'static,
            R: ReturnValue,
            $($parameter: Argument,)*
        {
            fn into_handler(self) -> Handler {
                Handler {
                    call: Box::new(move |ctx, _args| {
                        let result = self(ctx, $($parameter::from_register(_args[$index])),*);
                        Box::pin(std::future::ready(result.map(R::to_register)))
                    }),
                    parameters: vec![$(Formatter::of::<$parameter>()),*],
                    returns_address: R::IS_ADDRESS,
                }
            }
        }

        impl<F, R, $($parameter),*> IntoHandler<(MayBlock, R, $($parameter),*)> for F
        where
            F: AsyncFn(&Context, $($parameter),*) -> SysResult<R> + Copy + Send + Sync + 'static,
            R: ReturnValue,
            $($parameter: Argument,)*
        {
            fn into_handler(self) -> Handler {
                Handler {
                    call: Box::new(move |ctx, _args| {
                        Box::pin(async move {
                            let result = self(ctx, $($parameter::from_register(_args[$index])),*);
                            result.await.map(R::to_register)
                        })
                    }),
                    parameters: vec![$(Formatter::of::<$parameter>()),*],
                    returns_address: R::IS_ADDRESS,
                }
            }
        }
    };
}

handlers_with_parameters!();
handlers_with_parameters!(A0 0);
handlers_with_parameters!(A0 0, A1 1);
handlers_with_parameters!(A0 0, A1 1, A2 2);
handlers_with_parameters!(A0 0, A1 1, A2 2, A3 3);
handlers_with_parameters!(A0 0, A1 1, A2 2, A3 3, A4 4);
handlers_with_parameters!(A0 0, A1 1, A2 2, A3 3, A4 4, A5 5);
