//! The `regency login` and `regency logout` commands.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail, ensure};
use http::Method;
use regency_api::login::{DeviceLogin, LoginOptions, TOKEN_PREFIX};
use regency_api::routes::LOGIN;
use regency_api::tokens::{CreatedToken, TokenStatus};
use regency_oidc::{OAuthClient, Providers};
use regency_operator::{CallError, OperatorClient};
use regency_runtime::text;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::QueryFlags;
use super::definitions::readable_error;
use super::execute::{block_on, print, print_to_stderr};
use super::job::format_time;
use super::saved_login::replace_privately;

/// Flags of `regency login`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LoginFlags {
    /// File with the JWT that a CI system has given to this job, or `-` for standard input. Without it, you confirm the
    /// login in a browser on any device.
    #[arg(long, value_name = "FILE", conflicts_with = "provider")]
    jwt_file: Option<PathBuf>,
    /// The provider, if the cluster has several for people.
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// The principal, if the rules give you several.
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn log_in(flags: &LoginFlags) -> anyhow::Result<ExitCode> {
    let masters = &flags.common.masters;
    let addresses = masters.addresses()?;
    let saved_login = masters.connection.saved_login(&addresses);
    let token_file = masters.connection.token_file.as_deref();
    ensure!(
        masters.connection.credential.is_none(),
        "later commands would use --credential or $REGENCY_CREDENTIAL instead of this login; leave it out"
    );
    match token_file {
        Some(file) => check_replaceable(file)?,
        None => saved_login.prepare()?,
    }
    let client = OperatorClient::new(addresses, masters.connection.http_without_secret()?);
    block_on(async {
        let jwt = match &flags.jwt_file {
            Some(file) => read_jwt(file)?,
            None => id_token_by_device(&client, flags.provider.as_deref()).await?,
        };
        let body = json!({"jwt": jwt, "principal": flags.principal});
        let login: CreatedToken = call(&client, Method::POST, Some(body)).await?;
        match token_file {
            Some(file) => replace_privately(file, &login.token)?,
            None => saved_login.save(&login)?,
        }
        if let Some(warning) = &login.warning {
            print_to_stderr(format!("warning: {warning}"))?;
        }
        if flags.common.json {
            return print(json!(login.status));
        }
        let principal = login.status.principal.unwrap_or_default();
        print(format!(
            "logged in as {principal} until {}",
            format_time(login.status.expires_ms)
        ))
    })
}

/// A variable may still name the file of a lasting token, which could not be shown again.
fn check_replaceable(file: &Path) -> anyhow::Result<()> {
    let flag = || format!("--token-file {}", file.display());
    match file.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => ensure!(
            found.with_context(flag)?.is_file(),
            "{} is no regular file",
            flag()
        ),
    }
    let content = text::read_file(file).with_context(flag)?;
    ensure!(
        content.trim().is_empty() || content.starts_with(TOKEN_PREFIX),
        "{} has something else than the token of a login, and is not overwritten; name another file",
        flag()
    );
    Ok(())
}

fn read_jwt(file: &Path) -> anyhow::Result<String> {
    // A JWT begins with `{"` in base64. An error would print it.
    ensure!(
        !file.to_string_lossy().starts_with("eyJ"),
        "--jwt-file takes a file, not the token itself"
    );
    let source = if file == Path::new("-") {
        Path::new("/dev/stdin")
    } else {
        file
    };
    let flag = || format!("--jwt-file {}", file.display());
    let content = text::read_file(source).with_context(flag)?;
    ensure!(!content.trim().is_empty(), "{} is empty", flag());
    Ok(content.trim().to_owned())
}

async fn call<T: DeserializeOwned>(
    client: &OperatorClient,
    method: Method,
    body: Option<Value>,
) -> anyhow::Result<T> {
    match client.request(&method, LOGIN, body.as_ref()).await {
        Ok(response) => T::deserialize(response)
            .ok()
            .context("unexpected response to a login"),
        Err(failure) => {
            let error = readable_error(failure, &Value::Null);
            let is_ambiguous = error.to_string().ends_with("choose one");
            Err(if is_ambiguous {
                anyhow!("{error} with --principal")
            } else {
                error
            })
        }
    }
}

/// Gets an ID token by the device flow.
async fn id_token_by_device(client: &OperatorClient, name: Option<&str>) -> anyhow::Result<String> {
    let options: LoginOptions = call(client, Method::GET, None).await?;
    let DeviceLogin {
        issuer,
        client_id,
        scopes,
        ..
    } = choose_provider(&options.providers, name)?;
    let client = OAuthClient::new(&Providers::default(), issuer, client_id, None, scopes).await?;
    let mut printed = Ok(());
    let jwt = client
        .log_in_by_device(|prompt| {
            printed = print_to_stderr(format!(
                "open {} and confirm the code {}",
                prompt.url, prompt.code
            ));
        })
        .await;
    printed?;
    Ok(jwt?)
}

fn choose_provider<'a>(
    providers: &'a [DeviceLogin],
    name: Option<&str>,
) -> anyhow::Result<&'a DeviceLogin> {
    let names = Vec::from_iter(providers.iter().map(|it| it.name.as_str())).join(", ");
    match (providers, name) {
        ([], _) => bail!(
            "the masters' --sign-on has no provider for logins from a terminal; a pipeline gives --jwt-file"
        ),
        ([only], None) => Ok(only),
        _ => {
            let named = providers.iter().find(|it| Some(it.name.as_str()) == name);
            named.with_context(|| format!("give --provider with one of: {names}"))
        }
    }
}

pub(crate) fn log_out(common: &QueryFlags) -> anyhow::Result<ExitCode> {
    let masters = &common.masters;
    let saved_login = masters.connection.saved_login(&masters.addresses()?);
    let token_file = masters.connection.token_file.as_deref();
    let is_logged_in = match token_file {
        Some(file) => check_replaceable(file).map(|()| file.exists())?,
        None => saved_login.token()?.is_some(),
    };
    let report = |id: Option<String>, text: &str| {
        print(if common.json {
            json!({"revoked": id}).to_string()
        } else {
            text.to_owned()
        })
    };
    block_on(async {
        if !is_logged_in {
            return report(None, "not logged in");
        }
        let client = masters.client()?;
        let revoked = match client.request(&Method::DELETE, LOGIN, None).await {
            Ok(response) => Some(serde_json::from_value::<TokenStatus>(response)?.id),
            // It has expired, or was revoked.
            Err(CallError::Denied(denied)) if denied.is_unauthenticated() => None,
            Err(failure) => return Err(readable_error(failure, &Value::Null)),
        };
        match token_file {
            Some(file) => std::fs::remove_file(file)
                .with_context(|| format!("cannot remove {}", file.display()))?,
            None => saved_login.remove()?,
        }
        report(revoked, "logged out")
    })
}
