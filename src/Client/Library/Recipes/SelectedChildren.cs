using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>The reply to a <see cref="ChildSelection"/>.</summary>
/// <param name="Names">The selected names, or those of all children.</param>
/// <param name="Count">The number of all children.</param>
/// <param name="Omitted">The number of omitted earlier entries of a lock; null if the server has not selected.</param>
internal sealed record SelectedChildren(IReadOnlyList<string> Names, int Count, int? Omitted)
{
    internal bool IsSelection => Omitted is not null;

    internal static SelectedChildren Read(ref JuteReader reader)
    {
        var response = GetChildren2Response.Read(ref reader);
        var omitted = reader.Remaining > 0 ? reader.ReadInt() : (int?)null;
        return new(ReplyBodies.Strings(response.Children), response.Stat.NumChildren, omitted);
    }
}
