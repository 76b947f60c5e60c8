//! The channels' sections of the [state's encoding](crate::state::encoding).

use bytes::BufMut;

use super::Channels;
use crate::channel::endings::Endings;
use crate::channel::leases::Leases;
use crate::channel::milestones::Milestones;
use crate::format::{Reader, read_name};
use crate::state::versions::{
    VERSION_ALL_GIVEN_UP, VERSION_FAILURES, VERSION_FIRST, VERSION_HISTORIES, VERSION_LEASES, VERSION_SETTINGS,
};
use crate::{Channel, ChannelIncarnation, ChannelSettings, FailureKinds, FormatError, Seq};

impl Channels {
    pub(crate) fn encode_last_incarnation(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.last_incarnation.get());
    }

    pub(crate) fn read_last_incarnation(&mut self, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        self.last_incarnation = ChannelIncarnation::new(reader.u64("last incarnation")?);
        Ok(())
    }

    pub(crate) fn encode(&self, version: u16, readable_end: Seq, out: &mut Vec<u8>) {
        out.put_u32_le(u32::try_from(self.len()).expect("a topic has far fewer than 4 billion channels"));
        for channel in self.iter() {
            channel.encode(readable_end, version != VERSION_FIRST, out);
            if version >= VERSION_SETTINGS {
                channel.encode_settings(version >= VERSION_FAILURES, out);
            }
            if version >= VERSION_FAILURES {
                channel.encode_failures(out);
            }
            if version >= VERSION_HISTORIES {
                channel.milestones.encode(out);
            }
            if version >= VERSION_LEASES {
                channel.leases.encode(out);
                channel.endings.encode(out);
            }
            if version >= VERSION_ALL_GIVEN_UP {
                channel.encode_put_backs(out);
                channel.failure_kinds.encode(out);
            }
        }
    }

    pub(crate) fn read(
        &mut self,
        version: u16,
        readable_end: Seq,
        defaults: ChannelSettings,
        reader: &mut Reader<'_>,
    ) -> Result<(), FormatError> {
        self.defaults = defaults;
        for _ in 0..reader.u32("channels")? {
            let mut channel = Channel::decode(readable_end, version != VERSION_FIRST, reader)?;
            if version >= VERSION_SETTINGS {
                channel.decode_settings(self.defaults, reader)?;
            }
            if version >= VERSION_FAILURES {
                channel.decode_failures(reader)?;
            }
            if version >= VERSION_HISTORIES {
                channel.milestones = Milestones::decode(reader)?;
            }
            if version >= VERSION_LEASES {
                channel.leases = Leases::decode(reader)?;
                channel.endings = Endings::decode(reader)?;
            }
            if version >= VERSION_ALL_GIVEN_UP {
                channel.decode_put_backs(reader)?;
                channel.failure_kinds = FailureKinds::decode(reader)?;
            }
            self.insert(channel);
        }
        Ok(())
    }

    pub(crate) fn ended_views_bytes_max(&self) -> u64 {
        65 * self.ended_views.len() as u64
    }

    pub(crate) fn encode_ended_views(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.ended_views.len() as u32);
        for name in &self.ended_views {
            out.put_u8(name.as_str().len() as u8);
            out.put_slice(name.as_str().as_bytes());
        }
    }

    pub(crate) fn read_ended_views(&mut self, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        for _ in 0..reader.u32("ended views")? {
            let length = reader.u8("ended view")?.into();
            self.ended_views.push_back(read_name(reader, length)?);
        }
        Ok(())
    }

    pub(crate) fn is_consistent(&self, readable_end: Seq, next_seq: Seq) -> bool {
        let have_distinct_names = self.by_name.len() == self.by_incarnation.len();
        let is_known = |channel: ChannelIncarnation| channel.get() > 0 && channel <= self.last_incarnation;
        let is_sound = |channel: &Channel| is_known(channel.incarnation()) && channel.is_consistent(next_seq);
        let has_sound_view = |channel: &Channel| self.has_consistent_view(channel, readable_end);
        have_distinct_names && self.iter().all(is_sound) && self.iter().all(has_sound_view)
    }
}
