using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Common.Servers;

/// <summary>A problem that a server has found itself. It is sent as JSON, so a new kind needs no codec.</summary>
/// <param name="Kind">What it concerns. Code decides by this, never by the texts.</param>
/// <param name="Text">The condition, without a final period.</param>
/// <param name="Remedy">What the operator should do, likewise.</param>
/// <param name="Severity">Its effect on the ensemble.</param>
internal sealed record ServerProblem(
    string Kind, string Text, string Remedy, HealthLevel Severity = HealthLevel.Weakened)
{
    private const string AfterExport = "Apply the writes that you need again. The option --remove ends this warning";

    /// <summary>Translates the warnings that <see cref="ServerStatus"/> also has as texts.</summary>
    public static IEnumerable<ServerProblem> OfWarnings(string? serverList, string? setAside) =>
        new[]
        {
            Split("ServerList", serverList, ". "),
            setAside is null ? null : new ServerProblem("SetAside", setAside, AfterExport),
        }.OfType<ServerProblem>();

    public static byte[] Encode(ServerProblem[] problems) =>
        JsonSerializer.SerializeToUtf8Bytes(problems, ServerProblemJson.Default.ServerProblemArray);

    public static ServerProblem[] Decode(byte[] bytes) =>
        JsonSerializer.Deserialize(bytes, ServerProblemJson.Default.ServerProblemArray)!;

    public override string ToString() => $"{Text}. {Remedy}";

    private static ServerProblem? Split(string kind, string? line, string separator) => line is null ? null
        : line.LastIndexOf(separator, StringComparison.Ordinal) is > 0 and var end
            && line[(end + separator.Length)..] is [var first, .. var rest]
        ? new(kind, line[..end], char.ToUpperInvariant(first) + rest)
        : new(kind, line, "See its log");
}

[JsonSourceGenerationOptions(GenerationMode = JsonSourceGenerationMode.Metadata)]
[JsonSerializable(typeof(ServerProblem[]))]
internal sealed partial class ServerProblemJson : JsonSerializerContext;
