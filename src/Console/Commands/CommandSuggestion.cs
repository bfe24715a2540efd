using GrainKeeper.Common;

namespace GrainKeeper.Console.Commands;

/// <summary>Finds the command that a user has probably meant with an unknown word.</summary>
internal static class CommandSuggestion
{
    /// <summary>Names of one operation in gk and in other tools, which no comparison of letters would relate.</summary>
    private static readonly string[][] _synonyms =
    [
        ["delete", "rm", "rmdir", "del", "remove"],
        ["create", "mkdir", "touch"],
        ["get", "cat"],
        ["set", "put"],
        ["ls", "list", "dir"],
    ];

    /// <summary>Returns one of the names; null if none is similar in meaning or spelling.</summary>
    internal static string? Find(string word, List<string> names) =>
        _synonyms.Where(group => group.Contains(word)).SelectMany(group => group).FirstOrDefault(names.Contains)
        ?? Spelling.FindSimilar(word, names.OrderBy(n => Math.Abs(n.Length - word.Length)), n => n);
}
