using System.Text.Json.Serialization;

namespace GrainKeeper.Common.Servers;

/// <summary>The health of an ensemble.</summary>
internal enum HealthLevel
{
    /// <summary>There are no problems.</summary>
    [JsonStringEnumMemberName("well")]
    Well,

    /// <summary>The ensemble or a server does not serve at the moment, but will recover automatically.</summary>
    [JsonStringEnumMemberName("passing")]
    Passing,

    /// <summary>The ensemble serves, but needs attention.</summary>
    [JsonStringEnumMemberName("weakened")]
    Weakened,

    /// <summary>The ensemble does not serve, and will not recover automatically.</summary>
    [JsonStringEnumMemberName("down")]
    Down,
}
