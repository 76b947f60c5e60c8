//! Checks what a route of `/api/v1` needs, for the names in its query.

use nsquorum_access::{Need, Target};
use nsquorum_api::v1::{Route, RouteNeed};
use nsquorum_api::{Effect, Error};
use nsquorum_http::{AuditEntry, Query, Recording, Request, account_of, names_in};

use super::{invalid, refused};
use crate::admin::Admin;

/// Names that the route ignores are left out.
const fn need_of<'a>(route: Route, names: Target<'a>, audit_topic: Option<&'a str>) -> Need<'a> {
    match route.need() {
        RouteNeed::OwnPage => Need::OwnPage,
        RouteNeed::NameList => Need::NameList(names.topic),
        RouteNeed::Names => Need::Names(names.topic),
        RouteNeed::AllNames => Need::AllNames,
        RouteNeed::Bodies => Need::Bodies(names),
        RouteNeed::TopicBodies => Need::Bodies(names.whole_topic()),
        RouteNeed::Search => Need::Search(names.topic),
        RouteNeed::AuditTrail => Need::Bodies(Target {
            topic: audit_topic,
            channel: None,
        }),
        // A change says what it needs, and never comes here.
        RouteNeed::Change => Need::Cluster,
    }
}

/// What the audit trail keeps of a search of all topics by an account that may read only some.
fn searched_topics(request: &Request) -> Option<Effect> {
    let account = account_of(request).filter(|account| !account.allows(Need::AllBodies))?;
    let topics: Vec<&str> = account.readable_topics().collect();
    Some(Effect {
        values: [("topics".to_owned(), Some(topics.join(",")))].into(),
        ..Effect::default()
    })
}

impl Admin {
    /// Whether the caller may use a route that changes nothing. The console asks this for its pages, to which a link on
    /// a foreign page may lead.
    pub(crate) async fn permit_read(&self, route: Route, query: &str, request: &Request) -> Result<(), Error> {
        self.permit_needs(route, query, request, None).await
    }

    /// As [`Self::permit_read`], but the API itself answers no foreign page at all.
    pub(super) async fn permit_api(&self, route: Route, query: &str, request: &Request) -> Result<(), Error> {
        self.permit_needs(route, query, request, Some(Need::OwnPage)).await
    }

    async fn permit_needs(
        &self,
        route: Route,
        query: &str,
        request: &Request,
        first: Option<Need<'_>>,
    ) -> Result<(), Error> {
        Query::parse(Some(query)).map_err(invalid)?;
        let names = names_in(Some(query));
        let need = need_of(
            route,
            Target::from(&names),
            self.monitor.settings().audit_topic.as_deref(),
        );
        let describe = || {
            let mut entry = AuditEntry::on_behalf_of(request, route.path(), query, need);
            if need == Need::Search(None) {
                entry.effect = searched_topics(request);
            }
            entry
        };
        // Reading the trail must not add to it.
        let recording = if route == Route::Audit {
            Recording::OnlyRefusal
        } else {
            Recording::Usual
        };
        if let Some(first) = first
            && need.shows_names()
        {
            let _no_change = self
                .access
                .permit(request, first, recording, describe)
                .await
                .map_err(refused)?;
        }
        let _no_change = self
            .access
            .permit(request, need, recording, describe)
            .await
            .map_err(refused)?;
        Ok(())
    }
}
