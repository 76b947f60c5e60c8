//! `/api/v1`: what the console and the commands see and do.

mod access;
mod actions;
mod messages;
mod nodes;
mod openapi;
mod queries;
mod restore;
mod routes;
mod topics;

pub use access::{Me, Role, SignIn};
pub use actions::{Action, ActionKind, ActionQuery, Outcome};
pub use messages::{About, Audit, AuditRecord, Found, FoundBy, Hit, MessageDetail, Messages, Suggestion, Whereabouts};
pub use nodes::{
    CheckNode, Event, Finding, History, Job, JobKind, Level, Node, NodeChecked, NodeName, NodeState, Overview, Range,
    Totals, health_trouble,
};
pub use openapi::openapi;
pub use queries::{
    GetAudit, GetBody, GetChannel, GetChannels, GetChecks, GetClients, GetFound, GetHistory, GetJobs, GetMe,
    GetMessage, GetMessages, GetNode, GetNodes, GetOverview, GetProblems, GetTopic, GetTopics, Sort,
};
pub use restore::{
    BeginRestore, FinishRestore, IdStep, RESTORE_PART_BYTES_MAX, RestoreBegun, RestorePart, RestoreSource, Restored,
};
pub use routes::{Answer, Failure, Get, List, Origin, Route, parse, path};
pub use topics::{Channel, ChannelDetail, ChannelState, Client, Replica, ReplicaRole, Topic, TopicDetail, TopicState};
