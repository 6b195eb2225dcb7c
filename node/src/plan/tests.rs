//! Tests how settings become the plan of a node.

use super::*;

fn plan(sets: &[&str]) -> Result<Plan, String> {
    let sets: Vec<String> = sets.iter().map(|set| (*set).to_owned()).collect();
    Plan::new(&Settings::read(None, std::iter::empty(), &sets).expect("name=value each"), &mut Vec::new())
        .map_err(|why| why.to_string())
}

#[test]
fn a_node_may_be_named_by_broker_id() {
    let node_id = |sets: &[&str]| plan(sets).expect("a plan").node_id();
    assert_eq!((node_id(&[]), node_id(&["broker.id=5"])), (1, 5));
    assert_eq!(node_id(&["broker.id=5", "node.id=6"]), 6, "as before, and with a note");
}

#[test]
fn white_space_around_a_value_is_trimmed() {
    let plan = plan(&["metadata.log.dir=/d/meta ", "log.dirs= /d/a , /d/b\t"]).expect("a plan");
    let dirs: Vec<PathBuf> = ["/d/a", "/d/b", "/d/meta"].map(PathBuf::from).into();
    assert_eq!(plan.directories().into_iter().collect::<Vec<_>>(), dirs);
}

#[test]
fn a_cluster_id_is_text() {
    for id in ["MkU3OEVBNTcwNTJENDM2Qk", "my cluster"] {
        let plan = plan(&[&format!("cluster.id={id}")]).expect("a plan");
        let configured = plan.controller().and_then(|controller| controller.cluster_id.as_ref());
        assert_eq!(configured.map(ClusterId::as_str), Some(id));
    }
}
