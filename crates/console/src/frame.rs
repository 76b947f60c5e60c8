//! The page around a view: navigation, the state of the cluster, search and the caller.

use askama::Template;
use nsquorum_api::State;
use nsquorum_api::v1::NodeState;
use nsquorum_display::{number, visible};

use crate::context::{Context, href};
use crate::widgets::block::View;
use crate::widgets::inline::{Line, bold, dim, icon, link, nav_link, sign_out, small, styled, tag, text};

#[derive(Template)]
#[template(path = "page.html", whitespace = "minimize")]
pub(crate) struct Frame {
    view: View,
    navigation: Line,
    caller: Line,
    state: Line,
    time: String,
    searched: String,
    /// Changes when the view may show what the caller must not see any more.
    identity: String,
    /// Names, HTTP addresses and HTTPS addresses. The last is empty for a node without one.
    other_nodes: Vec<(String, String, String)>,
}

impl Frame {
    /// For a caller who may see nothing, or a node that does not answer yet.
    pub(crate) fn bare(view: View) -> Self {
        Self {
            view,
            navigation: Line::default(),
            caller: Line::default(),
            state: Line::default(),
            time: String::new(),
            searched: String::new(),
            identity: String::new(),
            other_nodes: Vec::new(),
        }
    }

    pub(crate) fn new(context: &Context<'_>, view: View) -> Self {
        let Context {
            overview,
            me,
            origin,
            query,
            ..
        } = context;
        let (colour, state) = match overview.state {
            State::Ok if overview.problem_count > 0 => ("warn", "Needs attention"),
            State::Ok if overview.drill => ("warn", "Drill"),
            State::Ok => ("ok", "Healthy"),
            State::Degraded => ("warn", "Degraded"),
            State::Unavailable => ("bad", "Unavailable"),
        };
        let state = link(href("", &[]), styled("dot", "") + text(state))
            .class("tag")
            .class(colour);
        let session = match (me.signed_in, me.may_sign_in) {
            (true, _) => Some(sign_out()),
            (false, true) => Some(link(href("sign-in", &[]), text("Sign in")).class("plain")),
            (false, false) => None,
        };
        let others = overview
            .nodes
            .iter()
            .filter(|node| node.node.id != origin.answered_by.id);
        // A node says its own address. Only a host and a port may become a link.
        let is_address = |address: &String| {
            address
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c))
        };
        let others = others.filter_map(|node| {
            let address = node.http_address.clone().filter(is_address)?;
            let (host, _) = address.rsplit_once(':')?;
            let secure = node.https_port.map(|port| format!("{host}:{port}")).unwrap_or_default();
            Some((visible(&node.node.name).into_owned(), address, secure))
        });
        Self {
            view,
            navigation: navigation(context),
            caller: bold(me.name.as_deref().unwrap_or("No token"))
                + dim(format!("· {}", me.role))
                + small(format!("Answered by {}", origin.answered_by.name)).class("block")
                + session,
            state: bold(overview.cluster_name.as_deref().unwrap_or("Cluster")) + state,
            time: format!("{} UTC", context.moment(overview.time)),
            searched: query.get("q").filter(|_| query.view == "search").unwrap_or_default(),
            identity: format!(
                "{} {} {}",
                me.role,
                me.name.as_deref().unwrap_or_default(),
                me.rights.join(" ")
            ),
            other_nodes: others.collect(),
        }
    }
}

fn navigation(context: &Context<'_>) -> Line {
    let (totals, nodes) = (&context.overview.totals, &context.overview.nodes);
    let down = nodes.iter().filter(|node| node.state != NodeState::Up).count();
    let count = |count: u64| small(number(count));
    let dead = totals
        .dead
        .filter(|dead| *dead > 0)
        .map(|dead| tag("warn", number(dead)));
    let nodes = match down {
        0 => count(nodes.len() as u64),
        _ => tag("bad", format!("{down} down")),
    };
    // The frame alone is asked for with the name of the view that stays in it.
    let open = match context.query.view.as_str() {
        "frame" => context.query.text("view"),
        view => view,
    };
    let section = match open {
        "topic" | "channel" | "channels" | "message" => "topics",
        "problems" => "",
        view => view,
    };
    let entries = [
        ("", "pulse", "Overview", None),
        ("topics", "list", "Topics", Some(count(totals.topics))),
        ("dead", "tray", "Dead letters", dead),
        ("nodes", "node", "Nodes", Some(nodes)),
        ("clients", "plug", "Clients", totals.clients.map(count)),
        ("audit", "page", "Audit", None),
    ];
    let links = entries.into_iter().map(|(view, picture, label, badge)| {
        let content = icon(picture) + text(label) + badge.map(|badge| badge.class("end"));
        nav_link(href(view, &[]), view == section, content)
    });
    links.collect()
}
