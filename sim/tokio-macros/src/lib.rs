//! The attribute `wavetank_tokio::madsim::test`. madsim's own names its runtime by an absolute path,
//! which no import can redirect.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Runs an async test as the script of a `Sim` without hosts. It needs `use wavetank_tokio::madsim;`.
#[proc_macro_attribute]
pub fn test(_: TokenStream, function: TokenStream) -> TokenStream {
    let tokens = |source: &str| source.parse::<TokenStream>().expect("it is valid Rust");
    let mut signature: Vec<TokenTree> = function.into_iter().collect();
    let keyword = signature.iter().position(|token| token.to_string() == "async");
    let (Some(keyword), Some(body @ TokenTree::Group(_))) = (keyword, signature.pop()) else {
        return tokens(r#"compile_error!("`#[madsim::test]` needs an async function");"#);
    };
    signature.remove(keyword);
    let followed_by = |source: &str, last: TokenTree| {
        let mut stream = tokens(source);
        stream.extend([last]);
        stream
    };
    let closure = Group::new(Delimiter::Parenthesis, followed_by("|| async", body));
    let call = Group::new(Delimiter::Brace, followed_by("madsim::run_as_sim", closure.into()));
    let mut test = tokens("#[::core::prelude::v1::test]");
    test.extend(signature.into_iter().chain([call.into()]));
    test
}
