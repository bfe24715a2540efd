using System.Text.Json.Serialization;

namespace GrainKeeper.Common.Inspection;

/// <summary>A session that exists.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Timeout">Its timeout in ms.</param>
/// <param name="Ephemerals">The number of its ephemeral nodes.</param>
/// <param name="IsEnding">Whether the administrator has ended it, and its timeout is running.</param>
/// <param name="Client">Its last client, if that is known.</param>
/// <param name="Server">The server to which the client is connected, or null.</param>
/// <param name="Waiting">The number of its pending requests at that server.</param>
/// <param name="Watches">The number of paths that it watches there.</param>
/// <param name="Nodes">Some ephemeral nodes that the caller may see, if they were requested.</param>
/// <param name="Watched">The same for the watched paths.</param>
internal sealed record SessionDetails(
    [property: JsonConverter(typeof(HexadecimalConverter))] long Id,
    int Timeout,
    int Ephemerals,
    bool IsEnding,
    SessionClient? Client = null,
    int? Server = null,
    int? Waiting = null,
    int? Watches = null,
    string[]? Nodes = null,
    string[]? Watched = null);
