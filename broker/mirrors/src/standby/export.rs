//! Replies to the calls about the objects of a pair, and decides who gets secrets.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use metadata::documents::Fields;
use metadata::pair::calls::Failure;
use metadata::pair::objects::calls::{Content, Export, ObjectCall, ObjectChange, Origin, encode_reply};
use metadata::pair::objects::{self, Key, Kind};
use metadata::pair::{Pair, Phase, taken_over};
use metadata::{ConfigResource, Image};
use protocol::CollectMap;
use wire::{Context, Operation, Resource};

use super::limits::{secrets_obstacle, services};
use super::objects::Importer;
use super::{drill, positions};
use crate::{MirrorContext, Mirrors};

impl Mirrors {
    pub async fn serve_objects(&self, context: &MirrorContext, cx: &Context, call: ObjectCall) -> Bytes {
        self.reply_to(context, cx, call).await.unwrap_or_else(|failure| encode_reply::<()>(Err(failure)))
    }

    async fn reply_to(
        &self,
        context: &MirrorContext,
        cx: &Context,
        call: ObjectCall,
    ) -> Result<Bytes, Failure> {
        let caller =
            security::InnerCall { cx, audit_log: context.config.audit_log.as_deref(), name: "PairObjects" };
        security::authorize_call(&caller, Operation::Alter, Resource::CLUSTER)
            .map_err(|missing| Failure::Denied(missing.to_string()))?;
        let image = context.metadata.applied();
        let unpaired = || Failure::Refused("the cluster does not belong to a pair".to_owned());
        let pair = image.configs.pair().ok_or_else(unpaired)?;
        let state = pair.clone();
        Ok(match call {
            ObjectCall::Export { known_digest } => {
                encode_reply(Ok((state, export(context, cx, &image, pair, known_digest))))
            }
            ObjectCall::Positions(shards) => {
                encode_reply(Ok((state, positions::export(context, &shards).await)))
            }
            ObjectCall::Profile { with_link_back } => {
                encode_reply(Ok((state, drill::describe(context, cx, with_link_back).await?)))
            }
            ObjectCall::Drill => encode_reply(Ok((state, drill::run(context, pair).await?))),
            ObjectCall::HasDeleted(id) => encode_reply(Ok((
                state,
                image.configs.value(&ConfigResource::deleted_topics(), &id).is_some(),
            ))),
            ObjectCall::TakenOver(key) => encode_reply(Ok((state, taken_over::find(&image, &key)))),
            ObjectCall::Streams => {
                let streams = objects::of(&image).into_iter().filter(|(key, _)| key.kind == Kind::Stream);
                let streams = streams.map(|(key, fields)| (key.name, fields)).collect_map();
                encode_reply(Ok((state, streams)))
            }
            ObjectCall::ContinueStreams(streams) => {
                continue_streams(context, pair, streams).await?;
                encode_reply(Ok((state, ())))
            }
        })
    }
}

fn export(
    context: &MirrorContext,
    cx: &Context,
    image: &Image,
    pair: &Pair,
    known_digest: Option<u64>,
) -> Export {
    let content = Content::of(image, services(context, image), secrets_obstacle(context, cx, image));
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    let digest = hasher.finish();
    let content = (known_digest != Some(digest)).then_some(content);
    let sent = content.iter().flat_map(|content| &content.objects);
    let secrets = sent.filter(|(key, fields)| key.has_secret(fields)).count();
    if let Some(log) = context.config.audit_log.as_ref().filter(|_| secrets > 0) {
        let details = [("objects", secrets)].into_iter().collect();
        log.service_change(
            (cx.listener().name.as_str(), "ExportSecrets"),
            &cx.principal,
            cx.client_ip(),
            details,
        );
    }
    Export {
        origin: Origin { promotion: pair.promotion, metadata_offset: image.end_offset },
        digest,
        content,
    }
}

async fn continue_streams(
    context: &MirrorContext,
    pair: &Pair,
    streams: BTreeMap<String, Fields>,
) -> Result<(), Failure> {
    if pair.phase != Phase::Promoting {
        return Err(Failure::Outdated);
    }
    let change = |(name, fields)| ObjectChange { key: Key { kind: Kind::Stream, name }, fields };
    let changes: Vec<_> = streams.into_iter().map(change).collect();
    let refused = Importer { context, promotion: pair.promotion, origin: None }.store(&changes).await?;
    for (key, why) in refused {
        logging::warn!(stream = key.name, why, "cannot start new shards after the fail-over");
    }
    Ok(())
}
