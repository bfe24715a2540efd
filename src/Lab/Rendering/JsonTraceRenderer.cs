using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Rendering;

/// <summary>Renders a trace as JSON, event by event, for programs.</summary>
internal static class JsonTraceRenderer
{
    private static readonly JsonSerializerOptions Options = new()
    {
        WriteIndented = true,
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        Converters =
        {
            new JsonStringEnumConverter<MessageFamily>(JsonNamingPolicy.CamelCase), new JsonStringEnumConverter<NoteKind>(JsonNamingPolicy.CamelCase), new JsonStringEnumConverter<StateMood>(JsonNamingPolicy.CamelCase),
        },
        TypeInfoResolver = TraceJsonContext.Default,
    };

    /// <summary>Renders the whole trace. Times are in microseconds.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string Render(ScenarioTrace scenarioTrace) => new JsonObject
    {
        ["name"] = scenarioTrace.Name,
        ["title"] = scenarioTrace.Title,
        ["seed"] = scenarioTrace.Seed,
        ["holds"] = scenarioTrace.Holds,
        ["length"] = scenarioTrace.Length,
        ["cast"] = JsonSerializer.SerializeToNode(scenarioTrace.Cast, Options),
        ["events"] = new JsonArray([.. scenarioTrace.Events.Select(Event)]),
    }.ToJsonString(Options);

    private static JsonNode Event(ScenarioEvent happened)
    {
        var node = JsonSerializer.SerializeToNode(happened, happened.GetType(), Options)!.AsObject();
        node.Insert(0, "event", JsonNamingPolicy.CamelCase.ConvertName(happened.GetType().Name));
        return node;
    }
}

/// <summary>The generated serializers for traces.</summary>
[JsonSerializable(typeof(IReadOnlyList<ScenarioActor>))]
[JsonSerializable(typeof(ScenarioEvent.Said))]
[JsonSerializable(typeof(ScenarioEvent.Commanded))]
[JsonSerializable(typeof(ScenarioEvent.Checked))]
[JsonSerializable(typeof(ScenarioEvent.Sent))]
[JsonSerializable(typeof(ScenarioEvent.Changed))]
[JsonSerializable(typeof(ScenarioEvent.Noted))]
[JsonSerializable(typeof(ScenarioEvent.Started))]
[JsonSerializable(typeof(ScenarioEvent.Crashed))]
[JsonSerializable(typeof(ScenarioEvent.Parted))]
internal sealed partial class TraceJsonContext : JsonSerializerContext;
