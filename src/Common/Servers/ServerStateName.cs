using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Common.Servers;

/// <summary>
/// The names of a server's states in text for people. <c>gk</c>, the demo and the dashboard (<c>sign.js</c>) use the
/// same names. JSON has older ones, which programs may compare.
/// </summary>
internal static class ServerStateName
{
    public const string Down = "down";

    public static string Of(ServerStatus? status) => status switch
    {
        null => Down,
        { Damage: not null } => "damaged",
        _ => Of(status.Role, status.Phase, status.IsWitness),
    };

    public static string Of(ServerRole role, ServerPhase phase, bool isWitness = false) => role switch
    {
        ServerRole.Stopped => "loading",
        ServerRole.Looking => "looking",
        _ when phase != ServerPhase.Broadcast => "catching up",
        ServerRole.Leading => "leading",
        ServerRole.Observing => "observing",
        _ when isWitness => "witness",
        _ => "following",
    };
}
