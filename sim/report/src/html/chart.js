// A front says below it which cell is meant: the one under the pointer, or the one that the arrow keys have
// come to.
for (const figure of document.querySelectorAll("figure.plane")) {
  const across = (spot) => spot.querySelector("circle").cx.baseVal.value;
  const spots = [...figure.querySelectorAll(".spot")].sort((a, b) => across(a) - across(b));
  let chosen = 0;
  const choose = (place) => {
    spots[chosen].classList.remove("chosen");
    chosen = Math.max(0, Math.min(spots.length - 1, place));
    spots[chosen].classList.add("chosen");
    figure.querySelector("figcaption").textContent = spots[chosen].textContent;
  };
  spots.forEach((spot, place) => spot.addEventListener("pointerenter", () => choose(place)));
  choose(spots.findIndex((spot) => spot.classList.contains("best")));
  window.sheet.addKeys([
    ["←", "the cell to the left in the front", ["ArrowLeft"], () => choose(chosen - 1)],
    ["→", "the cell to the right", ["ArrowRight"], () => choose(chosen + 1)],
  ]);
}
