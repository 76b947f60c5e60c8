//! A client stays with the cluster that first answered it. Each of its requests names that cluster.

use hyper::header::HeaderValue;
use nsquorum_api::{CLUSTER_GONE_HEADER, CLUSTER_HEADER, CLUSTER_UNKNOWN, Error, ErrorCode, SEEKS_LEADER_HEADER};
use nsquorum_http::{Request, Response, asks_for_cluster};
use nsquorum_ids::{ClusterId, ClusterIdentity};

/// How sure a client is of its cluster.
#[derive(Clone, Copy, Debug)]
enum Search {
    /// It only looks for a topic's leader, so its cluster answers elsewhere.
    ForLeader,
    None,
    /// Other clusters have taken all addresses that its own had.
    ForSuccessor,
}

/// The id, and the lineage if that differs.
fn name_of(cluster: ClusterIdentity) -> String {
    if cluster.id == cluster.lineage {
        return cluster.id.to_string();
    }
    format!("{}.{}", cluster.id, cluster.lineage)
}

fn parse(name: &str) -> Option<ClusterIdentity> {
    let (id, lineage) = name.split_once('.').unwrap_or((name, name));
    Some(ClusterIdentity {
        id: ClusterId::parse(id)?,
        lineage: ClusterId::parse(lineage)?,
    })
}

/// Why the cluster `own` does not serve a client of `named`.
fn why_not(own: ClusterIdentity, named: ClusterIdentity, search: Search) -> Option<&'static str> {
    if own.id == named.id {
        return None;
    }
    if own.id.is_drill() {
        return Some("a drill");
    }
    let is_related = own.lineage == named.lineage && !named.id.is_drill();
    if is_related && own.generation() < named.generation() {
        return Some("a predecessor of the client's cluster");
    }
    match search {
        Search::ForSuccessor => None,
        Search::None if is_related => None,
        Search::None | Search::ForLeader => Some("another cluster"),
    }
}

/// Refuses a request that names a cluster for which `own` cannot stand.
pub(super) fn check_cluster(request: &Request, own: ClusterIdentity) -> Result<(), Error> {
    let headers = request.headers();
    let Some(value) = headers.get(CLUSTER_HEADER).filter(|value| *value != CLUSTER_UNKNOWN) else {
        return Ok(());
    };
    let invalid = || ErrorCode::InvalidRequest.because("X-NSQ-Cluster must repeat that header of an answer");
    let named = value.to_str().ok().and_then(parse).ok_or_else(invalid)?;
    let search = if headers.contains_key(SEEKS_LEADER_HEADER) {
        Search::ForLeader
    } else if headers.contains_key(CLUSTER_GONE_HEADER) {
        Search::ForSuccessor
    } else {
        Search::None
    };
    match why_not(own, named, search) {
        Some(what) => Err(ErrorCode::OtherCluster.because(format!(
            "this node belongs to {what}, and the client stays with the cluster that first answered it ({}). \
             Correct the client's addresses, or restart it",
            named.id
        ))),
        None => Ok(()),
    }
}

/// A forwarding node has no cluster until it has reached one.
pub(super) fn name_cluster(response: &mut Response, own: Option<ClusterIdentity>, request: &Request) {
    let name = match own {
        Some(own) => name_of(own),
        None if asks_for_cluster(request) => CLUSTER_UNKNOWN.to_owned(),
        None => return,
    };
    if let Ok(name) = HeaderValue::try_from(name) {
        response.headers_mut().insert(CLUSTER_HEADER, name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_follows_a_later_restore_and_a_successor_but_no_drill_and_no_predecessor() {
        let founded = |byte| ClusterIdentity {
            id: ClusterId::new([byte; 16]),
            lineage: ClusterId::new([byte; 16]),
        };
        let first = founded(1);
        let stranger = founded(2);
        let restore = |generation, is_drill| ClusterIdentity {
            id: first.id.restored(generation, is_drill),
            ..first
        };
        let [earlier, later, drill] = [restore(10, false), restore(20, false), restore(30, true)];
        for (own, named, expected) in [
            (first, first, [true, true, true]),
            (drill, drill, [true, true, true]),
            (earlier, first, [false, true, true]),
            (later, earlier, [false, true, true]),
            (stranger, first, [false, false, true]),
            (later, drill, [false, false, true]),
            (first, earlier, [false, false, false]),
            (earlier, later, [false, false, false]),
            (drill, first, [false, false, false]),
        ] {
            assert_eq!(parse(&name_of(named)), Some(named));
            let searches = [Search::ForLeader, Search::None, Search::ForSuccessor];
            let serves = searches.map(|search| why_not(own, named, search).is_none());
            assert_eq!(serves, expected, "{own:?} for a client of {named:?}");
        }
    }
}
