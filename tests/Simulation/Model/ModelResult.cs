using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Model;

/// <summary>The expected answer to a committed request.</summary>
/// <param name="Zxid">Its transaction.</param>
/// <param name="Error">The error, or Ok; for a failed multi the first error.</param>
/// <param name="Parts">One result for each operation; exactly one unless the request is a multi.</param>
/// <param name="ParentCreates">For each operation that has created a node: the parent's count of creates after it.</param>
internal sealed record ModelResult(Zxid Zxid, ErrorCode Error, IReadOnlyList<PartResult> Parts, IReadOnlyList<int> ParentCreates)
{
    /// <summary>Creates the result of one operation that creates no node.</summary>
    public ModelResult(Zxid zxid, ErrorCode error, PartResult part)
        : this(zxid, error, [part], [0])
    {
    }
}
