//! Removes extensions and custom options from a file, for `format=ignore_extensions`. Confluent's options stay.

use super::syntax::{Declarations, Field, File, Message, Setting, Shape};

pub(super) fn remove(mut file: File) -> File {
    from_options(&mut file.options);
    from_declarations(&mut file.declarations);
    for service in &mut file.services {
        from_options(&mut service.options);
        service.methods.iter_mut().for_each(|method| from_options(&mut method.options));
    }
    file
}

fn from_declarations(declarations: &mut Declarations) {
    declarations.extends.clear();
    declarations.messages.iter_mut().for_each(from_message);
    for declared in &mut declarations.enums {
        from_options(&mut declared.options);
        declared.symbols.iter_mut().for_each(|symbol| from_options(&mut symbol.options));
    }
}

fn from_message(message: &mut Message) {
    message.extensions.clear();
    from_options(&mut message.options);
    message.fields.iter_mut().for_each(from_field);
    for oneof in &mut message.oneofs {
        from_options(&mut oneof.options);
        oneof.fields.iter_mut().for_each(from_field);
    }
    from_declarations(&mut message.declarations);
}

fn from_field(field: &mut Field) {
    from_options(&mut field.options);
    if let Shape::Group(body) = &mut field.shape {
        from_message(body);
    }
}

fn from_options(options: &mut Vec<Setting>) {
    options.retain(|option| !option.is_custom || option.name.starts_with("confluent."));
}
