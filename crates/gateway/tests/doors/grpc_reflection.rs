//! Reflection as grpcurl uses it, in both versions.

use std::collections::BTreeMap;

use bessemer_wire_core::Message;
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use protox::prost_reflect::prost_types::FileDescriptorProto;
use protox::prost_reflect::{DescriptorPool, DynamicMessage};
use tonic::codegen::tokio_stream;

use crate::client::Server;
use crate::grpc::post_of;

/// The file that defines `symbol` and all that it imports, fetched with one version of reflection.
macro_rules! resolve {
    ($version:ident, $server:expr, $symbol:expr) => {{
        use tonic_reflection::pb::$version::ServerReflectionRequest;
        use tonic_reflection::pb::$version::server_reflection_client::ServerReflectionClient;
        use tonic_reflection::pb::$version::server_reflection_request::MessageRequest;
        use tonic_reflection::pb::$version::server_reflection_response::MessageResponse;

        let mut client = ServerReflectionClient::new($server.channel());
        let mut files = BTreeMap::new();
        let mut wanted = vec![MessageRequest::FileContainingSymbol($symbol.to_owned())];
        while let Some(request) = wanted.pop() {
            let request =
                ServerReflectionRequest { host: String::new(), message_request: Some(request) };
            let responses = client.server_reflection_info(tokio_stream::once(request)).await;
            let response = responses.unwrap().into_inner().message().await.unwrap().unwrap();
            let Some(MessageResponse::FileDescriptorResponse(found)) = response.message_response
            else {
                panic!("no file for {}", $symbol);
            };
            let file = FileDescriptorProto::decode(&found.file_descriptor_proto[0][..]).unwrap();
            wanted.extend(file.dependency.iter().cloned().map(MessageRequest::FileByFilename));
            files.insert(file.name().to_owned(), file);
        }
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files.into_values()).unwrap();
        pool
    }};
}

#[tokio::test]
async fn both_versions_describe_the_services() {
    let server = Server::start().await;
    let name = "bessemer.v1.StreamService";
    for pool in [resolve!(v1, server, name), resolve!(v1alpha, server, name)] {
        let service = pool.get_service_by_name(name).unwrap();
        assert!(service.methods().any(|method| method.name() == "Consume"));
    }
}

#[tokio::test]
async fn error_details_can_be_decoded_with_reflection_alone() {
    let server = Server::start().await;
    let refused = QueueServiceClient::new(server.channel()).post_messages(post_of(&["a"])).await;
    let status = tonic_types::Status::decode(refused.unwrap_err().details()).unwrap();
    let mut decoded = BTreeMap::new();
    for detail in &status.details {
        let name = detail.type_url.rsplit('/').next().unwrap();
        for pool in [resolve!(v1, server, name), resolve!(v1alpha, server, name)] {
            let descriptor = pool.get_message_by_name(name).unwrap();
            decoded.insert(name, DynamicMessage::decode(descriptor, &detail.value[..]).unwrap());
        }
    }
    let reason = decoded["google.rpc.ErrorInfo"].get_field_by_name("reason").unwrap();
    assert_eq!(reason.as_str(), Some("Unauthorized"));
    assert!(decoded.contains_key("google.rpc.Help"));
}
