using System.Globalization;
using GrainKeeper.Core.Election;

namespace GrainKeeper.Silo.Configuration;

/// <summary>The keys of leader election.</summary>
internal static class ElectionKeys
{
    private static readonly NumberKey ElectionAlg = KeyFactories.Server.Number(
        "electionAlg", string.Empty, 0, 3, c => c.ElectionAlgorithm,
        "FastLeaderElection (3), AuthFastLeaderElection (2) or LeaderElection (0); 1 is refused. Ensemble-wide",
        (c, v) => c with { ElectionAlgorithm = (int)v }) with { Hint = "(0 = LeaderElection, 2 = AuthFastLeaderElection, 3 = FastLeaderElection)" };

    private static readonly NumberKey FinalizeWait = KeyFactories.Election.Number(
        "electionFinalizeWait", "ms", nameof(ElectionOptions.FinalizeWait),
        "wait for a better vote after a quorum agrees; at most `fastleader.minNotificationInterval`", (o, v) => o with { FinalizeWait = (int)v });

    private static readonly NumberKey ResendMin = KeyFactories.Election.Number(
        "fastleader.minNotificationInterval", "ms", nameof(ElectionOptions.ResendMin),
        "first interval for resending an unanswered vote",
        (o, v) => o with { ResendMin = (int)v }).Clamped();

    private static readonly NumberKey ResendMax = KeyFactories.Election.Number(
        "fastleader.maxNotificationInterval", "ms", nameof(ElectionOptions.ResendMax), "its maximum",
        (o, v) => o with { ResendMax = (int)v }).Clamped();

    public static readonly KeyTable Table = new("Elections", [ElectionAlg, FinalizeWait, ResendMin, ResendMax], Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        if (configuration.ElectionAlgorithm == 1)
        {
            values.Error(ElectionAlg, "algorithm 1 (FastLeaderElection over UDP) is not supported", "use 0, 2 or 3; 3 is the default");
        }

        var election = configuration.Election;
        if (election.ResendMax < election.ResendMin)
        {
            values.Warn(
                values.Has(ResendMax) ? ResendMax : ResendMin,
                string.Create(CultureInfo.InvariantCulture, $"the largest interval, {election.ResendMax} ms, is below the smallest, {election.ResendMin} ms"),
                $"set {ResendMax} above {ResendMin}; until then the smallest is used for both");
            election = election with { ResendMax = election.ResendMin };
        }

        if (election.FinalizeWait > election.ResendMin && FinalizeWait.IsSetTo(values, election.FinalizeWait))
        {
            values.Error(FinalizeWait, string.Create(CultureInfo.InvariantCulture, $"{election.FinalizeWait} ms is above {ResendMin}, {election.ResendMin} ms"), "use a smaller value");
        }

        return configuration with { Election = election with { FinalizeWait = Math.Min(election.FinalizeWait, election.ResendMin) } };
    }
}
