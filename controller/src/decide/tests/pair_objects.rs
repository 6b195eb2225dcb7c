//! A standby imports the objects of its primary.

use metadata::documents::DocumentKind;
use metadata::pair::calls::{Failure, Step};
use metadata::pair::objects::calls::{Content, Import, Origin, Services};
use metadata::pair::objects::comparison::Comparison;
use metadata::pair::objects::notes::Note;
use metadata::pair::objects::{self, Key, Kind};
use metadata::{ConfigResource, Mirror, ResourceType};
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::AlterConfigsResource;

use super::pair::{cluster, creation, state, take};
use super::*;

fn paired() -> [World; 2] {
    let [mut a, mut b] = ["a", "b"].map(cluster);
    take(&mut a, &[creation("b", None)]);
    take(&mut b, &[creation("a", Some(state(&a)))]);
    b.entropy = Entropy::seeded(2);
    a.create("t", &[&[1]]);
    [a, b]
}

fn set(world: &mut World, resource: &ConfigResource, name: &str, value: &str) {
    world.apply(&[crate::decide::configs::record(resource, &name.into(), Some(value.into()))]);
}

fn import_of(primary: &World, standby: &World, secrets_obstacle: Option<&str>) -> Import {
    let services = Services::default();
    let content = Content::of(&primary.image, services, secrets_obstacle.map(str::to_owned));
    let mirror = state(standby).parse_mirror(&standby.image).unwrap();
    let comparison = Comparison { image: &standby.image, mirror: &mirror, services, primary: &content };
    Import {
        standby_promotion: state(standby).promotion,
        origin: Some(Origin {
            promotion: state(primary).promotion,
            metadata_offset: primary.image.end_offset,
        }),
        now_ms: 5,
        changes: comparison.changes(),
        notes: comparison.note_changes(&comparison.withheld()),
        taken_over: Vec::new(),
    }
}

fn store(standby: &mut World, import: &Import) -> Result<(), Failure> {
    let decision = import_objects(&standby.context(), import, &mut Random(&mut || standby.entropy.u64()));
    assert_eq!(check_shared_objects(&standby.image, &decision.records), Ok(()));
    standby.apply(&decision.records);
    assert_eq!(decision.response?.refused, []);
    Ok(())
}

#[test]
fn a_standby_gets_ids_and_documents_and_rejects_outdated_imports() {
    let [mut a, mut b] = paired();
    let outdated = import_of(&a, &b, None);
    for kind in [DocumentKind::Stream, DocumentKind::AccessKey, DocumentKind::Other] {
        set(&mut a, &kind.resource("t"), "field", "1");
    }
    set(&mut a, &ConfigResource::cluster_default(), "num.partitions", "7");
    let import = import_of(&a, &b, None);
    for _ in 0..2 {
        store(&mut b, &import).unwrap();
        assert_eq!(objects::of(&b.image), objects::of(&a.image));
    }
    assert_eq!((b.image.topics.id("t"), objects::of(&b.image).len()), (a.image.topics.id("t"), 5));
    assert!(store(&mut b, &outdated).is_err());
    take(&mut b, &[Step::BeginPromotion { point_ms: None, cuts: false }]);
    assert_eq!(store(&mut b, &import), Err(Failure::Outdated));
}

#[test]
fn a_former_primary_keeps_what_its_standby_never_got() {
    let [mut a, mut b] = paired();
    set(&mut a, &DocumentKind::AccessKey.resource("k"), "secret", "s3cret");
    let import = import_of(&a, &b, Some("no TLS"));
    assert!(!objects::to_json(&import).contains("s3cret"));
    store(&mut b, &import).unwrap();
    assert!(import_of(&b, &a, None).changes.iter().all(|change| change.key.kind != Kind::AccessKey));
}

#[test]
fn a_standby_keeps_only_the_objects_that_it_had_before() {
    let [mut a, mut b] = paired();
    for name in ["own", "separate", "revoked"] {
        set(&mut b, &DocumentKind::AccessKey.resource(name), "secret", "b");
    }
    set(&mut a, &DocumentKind::AccessKey.resource("separate"), "secret", "a");
    let notes = [("own", Note::Own), ("separate", Note::Separate)];
    let notes = notes.map(|(name, note)| (Key::new(Kind::AccessKey, name), Some(note))).into();
    let first = Import { origin: None, changes: Vec::new(), notes, ..import_of(&a, &b, None) };
    store(&mut b, &first).unwrap();
    let changed: Vec<_> = import_of(&a, &b, None).changes.into_iter().map(|change| change.key.name).collect();
    assert_eq!(changed, ["t", "revoked"]);
}

#[test]
fn an_interrupted_import_leaves_no_allow_without_its_deny() {
    let [a, mut b] = paired();
    set(&mut b, &ConfigResource { kind: ResourceType::MIRROR, name: "m".into() }, "sync.acls", "true");
    let with_acls = |mut world: World, topic: &str| {
        let acl = |(user, permission): (&str, protocol::access::Permission)| metadata::Acl {
            principal: user.into(),
            permission_type: permission.code(),
            ..metadata::copying::fence(&topic.into())
        };
        let users = if topic == "new" { ["User:*", "User:eve"] } else { ["User:eve", "User:*"] };
        let permissions = [protocol::access::Permission::Allow, protocol::access::Permission::Deny];
        for acl in users.into_iter().zip(permissions).map(acl) {
            let request = metadata::copying::acl_creations([&acl]).remove(0);
            let records =
                create_acls(&world.context(), &request, &mut Random(&mut || world.entropy.u64())).records;
            world.apply(&records);
        }
        world
    };
    let changes = import_of(&with_acls(a, "new"), &with_acls(b, "old"), None).changes;
    let acls = changes.iter().filter_map(|change| change.key.acl());
    let order = acls.map(|acl| format!("{} {}", acl.resource_name, acl.principal));
    assert_eq!(Vec::from_iter(order), ["new User:eve", "new User:*", "old User:eve", "old User:*"]);
}

#[test]
fn alter_configs_keeps_a_mirror_that_it_omits() {
    let mut world = cluster("a");
    world.create("t", &[&[1]]);
    let topic = ConfigResource::topic("t");
    set(&mut world, &topic, "weir.mirror", "m");
    set(&mut world, &topic, "retention.ms", "5");
    let resource = AlterConfigsResource {
        resource_type: ResourceType::TOPIC.0,
        resource_name: "t".into(),
        ..Default::default()
    };
    let decision = alter_configs(
        &world.context(),
        &AlterConfigsRequest { resources: vec![resource], ..Default::default() },
    );
    world.apply(&decision.records);
    assert!(
        Mirror::of_topic(&world.image, "t").is_some()
            && world.image.configs.value(&topic, "retention.ms").is_none()
    );
}
