//! The JSON writer of Mesos messages: the functions that the generated code calls for fields of any type.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::ser::{Serialize, SerializeMap, Serializer};

use super::codec::FieldCodec;
use crate::message::WireMessage;

/// A message in its JSON form, for any serializer.
#[derive(Debug)]
pub struct AsJson<'a, M>(pub &'a M);

impl<M: WireMessage> Serialize for AsJson<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        self.0.write_fields(&mut map)?;
        map.end()
    }
}

struct ListAsJson<'a, C: FieldCodec>(&'a [C::Output]);

impl<C: FieldCodec> Serialize for ListAsJson<'_, C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().filter_map(|value| C::to_json(value)))
    }
}

struct MapAsJson<'a, C: FieldCodec>(&'a BTreeMap<String, C::Output>, PhantomData<C>);

impl<C: FieldCodec> Serialize for MapAsJson<'_, C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.0.iter();
        serializer.collect_map(entries.filter_map(|(k, value)| Some((k, C::to_json(value)?))))
    }
}

pub(super) fn value<C: FieldCodec, M: SerializeMap>(
    field: &'static str,
    value: &C::Output,
    map: &mut M,
) -> Result<(), M::Error> {
    match C::to_json(value) {
        Some(value) => map.serialize_entry(field, &value),
        None => Ok(()),
    }
}

/// Writes a proto3 field with implicit presence, unless it has its default value.
pub(super) fn implicit<C: FieldCodec<Output: PartialEq>, M: SerializeMap>(
    field: &'static str,
    content: &C::Output,
    map: &mut M,
) -> Result<(), M::Error> {
    if *content == C::Output::default() {
        Ok(())
    } else {
        value::<C, M>(field, content, map)
    }
}

pub(super) fn list<C: FieldCodec, M: SerializeMap>(
    field: &'static str,
    values: &[C::Output],
    map: &mut M,
) -> Result<(), M::Error> {
    map.serialize_entry(field, &ListAsJson::<C>(values))
}

pub(super) fn map_field<C: FieldCodec, M: SerializeMap>(
    field: &'static str,
    values: &BTreeMap<String, C::Output>,
    map: &mut M,
) -> Result<(), M::Error> {
    map.serialize_entry(field, &MapAsJson::<C>(values, PhantomData))
}
