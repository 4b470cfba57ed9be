//! Looks up the user of a container in its image, as Docker does. Source: passwd(5), group(5).

use images::Image;
use util::Invalid;

use crate::process::credentials::Credentials;

/// Returns the credentials and the home directory for `USER` or `USER:GROUP`. The default is root.
/// `added_groups` are separated by spaces.
pub fn look_up(
    image: &Image,
    name: &str,
    added_groups: &str,
) -> Result<(Credentials, String), Invalid> {
    let read = |path: &str| {
        String::from_utf8_lossy(&image.read(path.as_ref()).unwrap_or_default()).into_owned()
    };
    look_up_in(&read("/etc/passwd"), &read("/etc/group"), name, added_groups)
}

fn look_up_in(
    passwd: &str,
    group: &str,
    name: &str,
    added_groups: &str,
) -> Result<(Credentials, String), Invalid> {
    let group_id = |name| {
        find(group, name).map(|(id, _)| id).ok_or(format!("/etc/group has no group `{name}`"))
    };
    let (user_name, group_name) = name.split_once(':').unwrap_or((name, ""));
    let user_name = if user_name.is_empty() { "0" } else { user_name };
    let (uid, account) =
        find(passwd, user_name).ok_or(format!("/etc/passwd has no user `{user_name}`"))?;
    let mut groups = if group_name.is_empty() {
        let is_member =
            |fields: &Vec<&str>| fields[3].split(',').any(|it| Some(&it) == account.first());
        let others = records(group).filter(is_member).filter_map(|fields| fields[2].parse().ok());
        let primary = account.get(3).and_then(|gid| gid.parse().ok()).unwrap_or(0);
        [primary].into_iter().chain(others).collect()
    } else {
        vec![group_id(group_name)?]
    };
    let gid = groups[0];
    groups.extend(added_groups.split_whitespace().map(group_id).collect::<Result<Vec<_>, _>>()?);
    groups.sort_unstable();
    groups.dedup();
    Ok((Credentials::new(uid, gid, groups), account.get(5).unwrap_or(&"/").to_string()))
}

fn records(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect::<Vec<_>>()).filter(|fields| fields.len() >= 4)
}

/// The id and the fields for a name or a number. A number needs no record.
fn find<'a>(text: &'a str, name: &str) -> Option<(u32, Vec<&'a str>)> {
    let fields =
        records(text).find(|fields| fields[0] == name || fields[2] == name).unwrap_or_default();
    Some((fields.get(2).unwrap_or(&name).parse().ok()?, fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_name_or_number() {
        let passwd = "root:x:0:0::/root:/bin/sh\nbroken\napp:x:70:71::/app:/bin/sh\n";
        let group = "root:x:0:\nssl:x:5:other,app\napp:x:71:\n";
        let look_up = |words: &str| {
            let (name, added_groups) = words.split_once(' ').unwrap_or((words, ""));
            look_up_in(passwd, group, name, added_groups).map(|(it, home)| {
                format!("{} {} {:?} {home}", it.user.real, it.group.real, it.supplementary_groups)
            })
        };
        assert_eq!(look_up("").unwrap(), "0 0 [0] /root");
        assert_eq!(look_up("app").unwrap(), "70 71 [5, 71] /app");
        assert_eq!(look_up("70:ssl").unwrap(), "70 5 [5] /app");
        assert_eq!(look_up("1234").unwrap(), "1234 0 [0] /");
        assert_eq!(look_up("1234 ssl 99").unwrap(), "1234 0 [0, 5, 99] /");
        assert_eq!(look_up("web").unwrap_err(), "/etc/passwd has no user `web`".into());
        assert_eq!(look_up("app:web").unwrap_err(), "/etc/group has no group `web`".into());
    }
}
