namespace GrainKeeper.Contracts;

/// <summary>Finds the word that a user has probably meant.</summary>
internal static class Spelling
{
    /// <summary>Returns the known word that is nearest to a given one; null if none is similar.</summary>
    public static string? FindSimilar(string given, IEnumerable<string> known, Func<string, string> normalize) =>
        known.MinBy(word => Distance(normalize(word), given)) is { } near
        && Distance(normalize(near), given) <= Math.Max(2, near.Length / 4)
            ? near
            : null;

    // Levenshtein distance.
    private static int Distance(string a, string b)
    {
        if (Math.Abs(a.Length - b.Length) > 20)
        {
            return int.MaxValue;
        }

        var row = Enumerable.Range(0, b.Length + 1).ToArray();
        for (var i = 1; i <= a.Length; i++)
        {
            var diagonal = row[0];
            row[0] = i;
            for (var j = 1; j <= b.Length; j++)
            {
                var above = row[j];
                row[j] = Math.Min(Math.Min(row[j] + 1, row[j - 1] + 1), diagonal + (a[i - 1] == b[j - 1] ? 0 : 1));
                diagonal = above;
            }
        }

        return row[b.Length];
    }
}
