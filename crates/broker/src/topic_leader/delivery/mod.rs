//! Chooses the next message and its consumer.

mod channel_limits;
mod channels;
mod dispatch;
mod published_deferrals;
mod schedule;
mod served_channel;

pub(super) use self::channel_limits::limit_refusal;
pub(super) use self::channels::Channels;
pub(super) use self::published_deferrals::PublishedDeferrals;
pub(super) use self::schedule::Schedule;
pub(super) use self::served_channel::{ChannelConsumers, Consumer, ConsumerId, InFlight, Recipient, ServedChannel};
