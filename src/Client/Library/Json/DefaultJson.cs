using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Net;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Contracts.Values;

namespace GrainKeeper.Client.Json;

/// <summary>
/// The contracts of calls without a <see cref="JsonTypeInfo"/>. They extend <see cref="JsonSerializerOptions.Web"/>,
/// which omits fields, and writes properties without a public setter but does not read them.
/// </summary>
[RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
internal static class DefaultJson
{
    private static readonly Type[] Unwritable =
        [typeof(MemberInfo), typeof(IPAddress), typeof(IPEndPoint), typeof(CultureInfo)];

    private static JsonSerializerOptions? _options;

    /// <summary>Returns the format of a type.</summary>
    public static JsonFormat<T> Of<T>() => Cache<T>.Format ??= Create<T>();

    private static JsonFormat<T> Create<T>()
    {
        var web = (JsonTypeInfo<T>)JsonSerializerOptions.Web.GetTypeInfo(typeof(T));
        try
        {
            return new((JsonTypeInfo<T>)(_options ??= CreateOptions()).GetTypeInfo(typeof(T)), web);
        }
        catch (InvalidOperationException)
        {
            // For example, a field has the name of a property.
            return new(web);
        }
    }

    private static JsonSerializerOptions CreateOptions()
    {
        var options = new JsonSerializerOptions(JsonSerializerOptions.Web)
        {
            IncludeFields = true,
            TypeInfoResolver = new DefaultJsonTypeInfoResolver
            {
                Modifiers = { OmitUnwritableFields, type => new MemberSetters(type).Add(), ReportSubclasses },
            },
        };
        options.MakeReadOnly();
        return options;
    }

    // Each write would otherwise need an exception and the fallback, or wait for the result of a task.
    private static void OmitUnwritableFields(JsonTypeInfo type)
    {
        foreach (var property in type.Properties)
        {
            if (property is not { AttributeProvider: FieldInfo field, CustomConverter: null, AssociatedParameter: null }
                || field.IsDefined(typeof(JsonIncludeAttribute)) || JsonShapes.IsIgnored(field))
            {
                continue;
            }

            var item = CollectionAccess.ItemTypeOf(field.FieldType) ?? field.FieldType;
            if (item.IsAssignableTo(typeof(Delegate)) || item.IsAssignableTo(typeof(Stream)) || item == typeof(nint)
                || (!item.IsEnum && item.Namespace?.StartsWith("System.Threading", StringComparison.Ordinal) == true))
            {
                property.ShouldSerialize = (_, _) => false;
            }
            else if (field.FieldType.IsVariableBoundArray || Array.Exists(Unwritable, item.IsAssignableTo))
            {
                property.ShouldSerialize = JsonShapes.OnlyWithoutData;
            }
        }
    }

    // No comparison can find this loss, because an abstract type has no decoded copy.
    private static void ReportSubclasses(JsonTypeInfo type)
    {
        if (type is not { Kind: JsonTypeInfoKind.Object, Type.IsAbstract: true, PolymorphismOptions: null })
        {
            return;
        }

        var written = type.Properties.Select(p => (p.AttributeProvider as MemberInfo)?.Name).ToHashSet();
        var omitted = ValueShape.Cached(actual =>
            new([.. JsonShapes.PublicDataOf(actual).Where(member => !written.Contains(member.Name))]));
        type.OnSerializing += value =>
        {
            if (JsonFormat.Omission is { Value: null } omission && omitted(value.GetType()).Members is [var member, ..])
            {
                omission.Value =
                    $"{value.GetType().Name}.{member.Name} is no member of the declared type {type.Type.Name}";
            }
        };
    }

    private static class Cache<T>
    {
        public static JsonFormat<T>? Format { get; set; }
    }
}
